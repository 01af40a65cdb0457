"""Options that override the `Scenario` of each selected test."""

import pathlib

import pytest

from tests.torture.faults import BY_NAME


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("torture", "Ozonide, tests/torture").addoption
    add("--torture-seconds", type=float, metavar="SECONDS", help="time for faults; verification comes after it")
    add("--torture-fault", action="append", choices=BY_NAME, metavar="KIND", help=f"only these kinds, of: {', '.join(BY_NAME)}")
    add("--torture-first", action="append", choices=BY_NAME, metavar="KIND", help="begin with these kinds, however long they take")
    add("--torture-status", action="store_true", default=None, help="`ozone admin status` must name each fault, and be clean afterwards")
    add("--torture-oms", type=int, metavar="COUNT")
    add("--torture-scms", type=int, metavar="COUNT")
    add("--torture-datanodes", type=int, metavar="COUNT", help="with 5 and more, some are lost for good")
    add("--torture-java", action="append", metavar="DATANODE", help="these datanodes (dn1, ...) run Java Ozone")
    add("--torture-think-ms", type=int, metavar="MS", help="mean wait of a client between two operations")
    add("--torture-key-bytes-max", type=int, metavar="BYTES", help="no key is larger; up to 65536 all are small ones")
    add("--torture-recovery-limit", type=int, metavar="SECONDS", help="time after a fault until everything works")
    add("--torture-disk-gb", type=int, metavar="GIB", help="size of the sparse file system of each daemon")
    add("--torture-clients", type=int, default=8, metavar="COUNT", help="clients of the linearizability test")
    add("--torture-groups", type=int, default=3, metavar="COUNT", help="its groups of names in each bucket")
    add("--torture-programs", type=pathlib.Path, metavar="DIRECTORY", help="where torture-load and torture-linear are; default: beside --ozone")
