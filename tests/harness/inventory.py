"""A pytest plugin that prints each collected test as a line of JSON, from which the long run makes its steps."""

import json

import pytest


def pytest_report_collectionfinish(items: list[pytest.Function]) -> list[str]:
    return [json.dumps(describe(item)) for item in items]


def describe(item: pytest.Function) -> dict[str, object]:
    return {"id": item.nodeid.removeprefix("tests/"), "markers": [marker.name for marker in item.iter_markers()], "fixtures": item.fixturenames}
