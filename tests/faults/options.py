"""The options of tests/faults."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("faults", "Ozonide: tests/faults").addoption
    add("--upgrade-datanodes", type=int, default=3, choices=range(3, 10), metavar="N", help="datanodes of the rolling upgrade, 3 to 9")
    add("--transfer-rounds", type=int, default=20, metavar="N", help="leadership transfers in each cluster")
    add("--transfer-clusters", type=int, default=2, metavar="N", help="clusters that transfer leadership side by side")
    add("--replicas-containers", type=int, default=20, metavar="N", help="containers that are filled before replicas are lost")
    add("--replicas-rate", type=float, default=0.2, metavar="N", help="keys written and read per second meanwhile; 0 is unlimited")
    add("--replicas-java", action="append", default=[], choices=("scm", "om", "dn"), help="a kind of daemon that is Java's; needs --real-time")
