"""Options of the comparisons with Apache HDFS."""

import pytest

INTERFACES = ["hdfs", "webhdfs", "ofs", "s3"]


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("hdfs", "Ozonide: tests/hdfs_comparison").addoption
    add("--hdfs-control", action="store_true", help="scenarios, random calls, migration: Apache HDFS replaces Ozonide, which checks the test itself")
    add("--hdfs-scenarios", default="", metavar="REGEX", help="only the scenarios whose names contain this, such as Retries.delete")
    add("--hdfs-interface", action="append", choices=INTERFACES, help="an interface to check after the migration; default: all")
    add("--hdfs-calls", type=int, metavar="N", help="stop after the episode that reaches N random calls; default: 100000, or 3000 commands")
    add("--hdfs-episodes", type=int, metavar="N", help="stop after N episodes, however early they end; default: one per 100 calls")
    add("--hdfs-without", default="", metavar="A,B", help="leave out these random calls, or: webhdfs, raw, inodes, bad-arguments, root")
    add("--hdfs-ignore", default="", metavar="REGEX", help="for debugging: accept the kinds of difference that contain this")
    add("--hdfs-trace", action="store_true", help="print every random call with HDFS's result, and compare the whole tree after each change")
