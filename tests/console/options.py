"""The options of the console's tests."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("ozonide").addoption
    add("--console-screenshots", default="", metavar="DIR", help="save every page of the console there: wide and narrow, light and dark")
    add("--console-fix", action="store_true", help="tests/console/test_lint.py formats the files and applies the linter's safe fixes")
