"""Write and read why an update waits. The reason is in its message, which Docker's CLI prints."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.types.services import UpdateStatus

_BLOCKED_SEPARATOR: Final = "; blocked: "
_WAITING_SEPARATOR: Final = "; old tasks keep running: "


def format_blocked_reason(reason: str) -> str:
    """Return the end of the message of an update that cannot proceed."""
    return _BLOCKED_SEPARATOR + reason


def format_wait_reason(slot_name: str, reason: str) -> str:
    """Return the end of the message of an update whose new task cannot start yet."""
    return f"{_WAITING_SEPARATOR}{slot_name}: {reason}"


def get_blocked_reason(status: UpdateStatus | None) -> str:
    """Return why an update cannot proceed, according to its status; "" if it can."""
    return "" if status is None else status.Message.partition(_BLOCKED_SEPARATOR)[2]


def get_wait_reason(status: UpdateStatus | None) -> str:
    """Return why a new task of an update waits, according to its status; "" if none waits."""
    return "" if status is None else status.Message.partition(_WAITING_SEPARATOR)[2]


def remove_reason(status: UpdateStatus) -> UpdateStatus:
    """Return a status whose message has no reason."""
    message = status.Message.partition(_BLOCKED_SEPARATOR)[0].partition(_WAITING_SEPARATOR)[0]
    return replace(status, Message=message)
