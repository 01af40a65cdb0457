"""Options of the contract tests."""

import pathlib

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("ozonide").addoption
    add("--contract-conf", type=pathlib.Path, metavar="DIR", help="tests/contract: use this running cluster, which has vol1/fso and vol1/leg")
    add("--contract-record", action="store_true", help="tests/contract: write golden/filesystem")
