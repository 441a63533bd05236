"""The life of a preview, which its stack's newest revision holds."""

from __future__ import annotations

from msgspec import Struct


class Preview(Struct, frozen=True, kw_only=True, gc=False):
    """A stack that expires. The next preview of the same name has another id.

    started_ns:    the time of its first deploy.
    remaining_ns:  the part of its time to live that no leader has counted down yet.
    renewals:      the number of its deploys, by which a countdown notices a renewal.
    expires_ns:    when the countdown should end. It is only shown, and decides nothing.
    repositories:  those of the images that its deploys have built.
    ended_ns:      when its removal began; 0 before that.
    has_expired:   the countdown has begun the removal, and not a user.
    problem:       why a node has failed to delete its data.
    """

    id: str
    started_ns: int = 0
    remaining_ns: int = 0
    renewals: int = 0
    expires_ns: int = 0
    repositories: tuple[str, ...] = ()
    ended_ns: int = 0
    has_expired: bool = False
    problem: str = ""

    @property
    def is_ending(self) -> bool:
        """Whether its removal has begun."""
        return self.ended_ns > 0


class EndedPreview(Struct, frozen=True, kw_only=True, gc=False):
    """A removed preview whose data a node may still have. The fields are those of `Preview`."""

    id: str
    stack: str
    repositories: tuple[str, ...] = ()
    problem: str = ""
