"""The options of tests/rehearsal."""

import pytest

PHASES = ("upgrade", "faults", "rebuild")


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("rehearsal", "Ozonide: tests/rehearsal").addoption
    add("--rehearsal-skip", action="append", default=[], choices=PHASES, help="a phase to leave out while debugging; repeatable")
