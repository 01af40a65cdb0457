"""Comparisons with Apache HDFS."""
