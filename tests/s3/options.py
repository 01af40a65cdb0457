"""The options and the marker of the S3 tests."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("ozonide").addoption
    add("--s3-verdict-rounds", type=int, default=8, metavar="N", help="random buckets in each test of tests/s3/test_verdicts.py")
    add("--s3-crowd-connections", type=int, default=2000, metavar="N", help="slow clients in tests/s3/test_crowd.py")
    add("--s3-crowd-megabytes", type=int, default=1, metavar="N", help="size of the object that they read")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "s3_cluster(settings, *options): the `cluster` of an S3 test; the options are those of `ozone local run`")
