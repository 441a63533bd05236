"""Generate random ids.

Containers, networks and execs have 64 hex digits, of which the first 12 are the short id. Swarm
objects have 25 base-36 digits.
"""

from __future__ import annotations

import secrets

EXEC_CONTAINER_DIGITS = 16


def new_id() -> str:
    """Return a new random identifier: 64 lower-case hex digits, never all decimal.

    An id whose short form is all decimal could be mistaken for a number, for example in a
    container's default host name.
    """
    while (candidate := secrets.token_hex(32))[:12].isdecimal():
        pass
    return candidate


def new_exec_id(container_id: str) -> str:
    """Return a new id for an exec. It ends with a prefix of its container's id.

    Any manager can thus find the exec's node, without shared state.
    """
    return new_id()[:-EXEC_CONTAINER_DIGITS] + container_id[:EXEC_CONTAINER_DIGITS]


def get_exec_container_prefix(exec_id: str) -> str:
    """Return the container id prefix that is embedded in an exec id."""
    return exec_id[-EXEC_CONTAINER_DIGITS:]


def short_id(full_id: str) -> str:
    """Return the first 12 digits of an id, without any algorithm prefix (`sha256:`)."""
    return full_id.rpartition(":")[2][:12]


_BASE36_DIGITS = b"0123456789abcdefghijklmnopqrstuvwxyz"
_OBJECT_ID_LENGTH = 25
_DIGIT_BY_BYTE = (_BASE36_DIGITS * 8)[:256]
_BIASED_BYTES = bytes(range(7 * 36, 256))  # discarded to avoid modulo bias


def new_object_id() -> str:
    """Return a new random identifier for a cluster object: 25 lower-case letters and digits."""
    digits = b""
    while len(digits) < _OBJECT_ID_LENGTH:
        digits += secrets.token_bytes(32).translate(_DIGIT_BY_BYTE, _BIASED_BYTES)
    return digits[:_OBJECT_ID_LENGTH].decode()
