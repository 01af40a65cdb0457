"""Benchmarks. They are programs, not tests."""
