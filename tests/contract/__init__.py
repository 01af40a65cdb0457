"""Hadoop's file system contract tests."""
