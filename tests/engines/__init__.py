"""Spark, Hive, HBase, MapReduce and Flink on Ozonide."""
