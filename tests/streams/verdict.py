"""Checks that return a description of lost data, or "" if nothing was lost."""

from __future__ import annotations

from dataclasses import replace

from tests.streams.client import ClientResult
from tests.streams.command import Command, without_digest

_KILLED = 137


def check_client(
    command: Command, result: ClientResult, *, is_disturbed: bool, is_killed: bool = False
) -> str:
    """Check a client's exit code and output.

    is_disturbed:  a fault may have disconnected the client.
    is_killed:     the container was killed, possibly before the late child could write.
    """
    if result.code is None:
        return "the client did not end"
    if result.code != command.code:
        if result.code and is_disturbed:
            return ""
        return f"the client ended with {result.code}, not {command.code}: {result.stderr[-200:]!r}"
    for name, expected, received in (
        ("stdout", command.stdout, result.stdout),
        ("stderr", command.stderr, result.stderr),
    ):
        if expected != received and not (is_killed and _is_all_but_late(command, received)):
            return f"the client ended well with {len(received)} of {len(expected)} bytes of {name}"
    return ""


def _is_all_but_late(command: Command, received: bytes) -> bool:
    before_exit = replace(command, late=range(0)).stdout
    return received.startswith(before_exit) and command.stdout.startswith(received)


def check_container(
    command: Command, result: ClientResult, code: int, log: ClientResult, *, is_monitor_killed: bool
) -> str:
    """Check a container's exit code and log."""
    if code != command.code and not (is_monitor_killed and code == _KILLED):
        return f"the container's exit code is {code}, not {command.code}"
    for name, expected, logged, received in (
        ("stdout", command.stdout, log.stdout, result.stdout),
        ("stderr", command.stderr, log.stderr, b""),
    ):
        # A disconnected client may not have sent all input, which changes the digest.
        masked_expected, masked_log = without_digest(expected), without_digest(logged)
        if masked_log != masked_expected and not (
            is_monitor_killed
            and masked_expected.startswith(masked_log)
            and len(logged) >= len(received)
        ):
            return f"the log has {len(masked_log)} of {len(masked_expected)} bytes of {name}"
    return ""
