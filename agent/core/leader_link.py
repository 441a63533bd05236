"""Choose how a node reaches the leader: directly, or through the follower that sent the redirect.

    DIRECT ── the leader is silent ─────────────────────────► RELAYED
       └───── it fails in another way ──► SUSPECT ── retry ──────┘

After a relayed attempt, the next attempt is DIRECT again. A leader that refuses the connection has
probably just exited, so the relay is not requested until the next attempt.
"""

from __future__ import annotations

from enum import Enum, auto

from msgspec import Struct


class LinkState(Enum):
    """The route of the latest attempt, which determines the next attempt's route."""

    DIRECT = auto()
    SUSPECT = auto()
    RELAYED = auto()


class LinkFailure(Enum):
    """How a direct attempt failed."""

    SILENT = auto()  # no packet came back
    UNCLEAR = auto()  # the link or the leader may be at fault
    ANSWERED = auto()  # the link works


class LeaderLink(Struct, frozen=True):
    """The state of the link to the leader at `address`."""

    state: LinkState = LinkState.DIRECT
    address: str = ""

    @property
    def is_relayed(self) -> bool:
        """Whether the attempt goes through a follower."""
        return self.state is LinkState.RELAYED

    def start_attempt(self, address: str) -> LeaderLink:
        """Return the state for a new attempt to reach this leader."""
        is_retry = self.state is LinkState.SUSPECT and self.address == address
        return LeaderLink(LinkState.RELAYED if is_retry else LinkState.DIRECT, address)

    def record_failure(self, failure: LinkFailure) -> LeaderLink:
        """Return the state after a direct attempt has failed."""
        return LeaderLink(_STATE_AFTER[failure], self.address)

    def record_session(self) -> LeaderLink:
        """Return the state once any manager has accepted a session."""
        return self if self.is_relayed else LeaderLink(LinkState.DIRECT, self.address)


_STATE_AFTER = {
    LinkFailure.SILENT: LinkState.RELAYED,
    LinkFailure.UNCLEAR: LinkState.SUSPECT,
    LinkFailure.ANSWERED: LinkState.DIRECT,
}
