"""Benchmarks: the modules with a `main`, which `run` starts. They share `arguments`, `cluster` and `measure`."""
