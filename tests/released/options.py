"""The option with which a release adds its data."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("ozonide").addoption("--released-as", metavar="FORMAT-COMMIT", help="tests/released: add the archive of --ozone to data/")
