"""The options and the marker of this suite."""

import pathlib

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("interop", "Ozonide, tests/interop").addoption
    add("--client", choices=("java", "ours"), help="the command-line client; default: those that each test names")
    add("--separate", action="store_true", help="a process for each daemon instead of `ozone local run`")
    add("--java-daemons", action="store_true", help="Java's daemons instead of `ozone local run`, to validate the tests")
    add("--full-sizes", action="store_true", help="blocks of 256 MB, and 100,000 keys")
    add("--replacements", type=int, default=6, metavar="N", help="test_mixed_ha.py: after 3, no Java member is left; default: 6")
    add("--swap-datanodes", type=int, default=3, metavar="N", help="test_swap_om.py: with fewer than 3, keys have one replica")
    add("--om-requests", type=pathlib.Path, metavar="PROGRAM", help="test_side_by_side.py: the test `answers`; default: Cargo builds it")
    add("--om-random-steps", type=int, metavar="N", help="test_side_by_side.py: send runs of N random requests instead, from --seed")
    add("--om-random-seconds", type=int, default=0, metavar="SECONDS", help="continue with further seeds for this long")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "clients(*names): the command-line clients with which a test of tests/interop runs; default: java")
