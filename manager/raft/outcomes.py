"""Errors of a write during a leader change: it either had no effect, or has an unknown outcome."""

from __future__ import annotations

from skep.api.errors import Unavailable


class NotDone(Unavailable):
    """The write definitely had no effect, and is safe to retry."""


class NotLeader(NotDone):
    """The manager that received the write is not the leader."""

    def __init__(self) -> None:
        super().__init__("this manager is not the leader")


class Unreachable(NotDone):
    """The leader could not be reached; nothing was sent."""

    def __init__(self, address: str) -> None:
        super().__init__(f"the leader at {address} cannot be reached")


class OutcomeUnknown(Unavailable):
    """The leader was lost during the request: the write may or may not take effect."""

    def __init__(self) -> None:
        super().__init__(
            "the leader was lost while it worked on this request: it is unknown whether the "
            "change was made; look before you try again"
        )
