"""Assertions about the errors of requests."""

from collections.abc import Callable
from typing import Any

from botocore.exceptions import ClientError


def code_and_status(call: Callable[..., object], *arguments: Any, **named: Any) -> tuple[str | None, int | None]:
    """The error code and the HTTP status with which a call fails. Both are None if it succeeds."""
    try:
        call(*arguments, **named)
    except ClientError as error:
        return error.response["Error"]["Code"], error.response["ResponseMetadata"]["HTTPStatusCode"]
    return None, None


def error_of(call: Callable[..., object], *arguments: Any, **named: Any) -> str | None:
    return code_and_status(call, *arguments, **named)[0]


def assert_rejected(code: str, status: int, call: Callable[..., object], *arguments: Any, **named: Any) -> None:
    found = code_and_status(call, *arguments, **named)
    assert found == (code, status), f"{call} {arguments} {named}"[:1000]


def assert_fails(code: str, call: Callable[..., object], *arguments: Any, **named: Any) -> None:
    found = error_of(call, *arguments, **named)
    assert found == code, f"{call} {arguments} {named}"[:1000]


def assert_denied(call: Callable[..., object], *arguments: Any, **named: Any) -> None:
    assert_fails("AccessDenied", call, *arguments, **named)
