"""The options of the runner of ceph/s3-tests."""

import os

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("ozonide").addoption
    add("--ceph-checkout", default=os.environ.get("S3TESTS"), metavar="DIR", help="tests/ceph: a checkout of ceph/s3-tests; default: $S3TESTS")
    add("--ceph-only", default="", metavar="EXPRESSION", help="tests/ceph: only these of its tests, as with -k")
