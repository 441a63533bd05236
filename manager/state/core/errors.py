"""Store errors: rejected changes, and commands or snapshots that cannot be read."""

from __future__ import annotations

from skep.api.errors import Conflict, Internal, InvalidArgument, NotFound


class ChangeTooSlow(BaseException):
    """Interrupts a change that has blocked the event loop too long. It runs again in a thread.

    Like a cancellation it is not an `Exception`, so that no handler inside the change catches it.
    """


class ChangeTooLarge(InvalidArgument):
    """The change exceeds the size of a log entry."""

    def __init__(self, size_bytes: int, limit_bytes: int) -> None:
        super().__init__(
            f"the change takes {size_bytes} bytes; the limit for one change is {limit_bytes}"
        )


class NeedsNewerManagers(Conflict):
    """An older manager in the cluster would be unable to read the change."""

    def __init__(self, kind: str) -> None:
        super().__init__(
            f"this {kind} uses something that not all managers can read yet: upgrade the managers "
            "that run an older version first (skep node ls shows their versions)"
        )


class NoSuchObject(NotFound):
    """No object of this kind has this id."""

    def __init__(self, kind: str, object_id: str) -> None:
        super().__init__(f"{kind} {object_id} not found")


class LaggedBehind(Internal):
    """The watcher missed events. Read the state again, and create a new subscription."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"changes were missed: {reason}; read the state and watch again")


class UnreadableState(Internal):
    """The manager cannot read a command or snapshot. It must stop, or it would diverge."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the replicated state cannot be read: {reason}")


class NewerSchema(UnreadableState):
    """The command or snapshot was written by a newer manager."""

    def __init__(self, schema: int, newest_schema: int) -> None:
        super().__init__(
            f"it has schema {schema}, written by a newer version of Skep; this one reads up to "
            f"schema {newest_schema}: upgrade this manager"
        )
