"""Decide which manager a node connects to, by which route, and with what retry backoff."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from msgspec import Struct

from skep.process.backoff import Backoff

# Weighted random selection of the manager that a node connects to next.
#
# Each manager has a weight from 1 to 64, which grows with successes and shrinks with failures. So
# managers that responded recently are preferred, and failing ones are rarely tried.

_MIN_WEIGHT, _MAX_WEIGHT = 1, 64
_DEFAULT_WEIGHT = 8


@dataclass(frozen=True, slots=True)
class ManagerPeer:
    """A manager; its node id is "" if only the address is known."""

    node_id: str
    address: str
    weight: int = _DEFAULT_WEIGHT


class ManagerPeers(Struct, frozen=True):
    """All known managers by address."""

    entries: tuple[ManagerPeer, ...] = ()

    @property
    def addresses(self) -> list[str]:
        """The managers' addresses."""
        return [peer.address for peer in self.entries]

    def with_managers(self, managers: Iterable[tuple[str, str]]) -> ManagerPeers:
        """Replace the peers with this list of (node id, address), keeping existing weights.

        An empty list changes nothing: a node without any manager's address could never reconnect.
        """
        weights = {peer.address: peer.weight for peer in self.entries}
        peers = {
            address: ManagerPeer(node_id, address, weights.get(address, _DEFAULT_WEIGHT))
            for node_id, address in managers
        }
        return ManagerPeers(tuple(peers.values())) if peers else self

    def with_address(self, node_id: str, address: str) -> ManagerPeers:
        """Return the peers with this manager added, unless its address is already known."""
        if address in self.addresses:
            return self
        return ManagerPeers((*self.entries, ManagerPeer(node_id, address)))

    def observe(self, address: str, *, succeeded: bool) -> ManagerPeers:
        """Return the peers with one weight adjusted after a success or a failure."""
        return ManagerPeers(
            tuple(
                replace(peer, weight=_adjust_weight(peer.weight, succeeded=succeeded))
                if peer.address == address
                else peer
                for peer in self.entries
            )
        )

    def choose(self, fraction: float, tried: Sequence[str] = ()) -> str | None:
        """Pick an address at random by weight; return None if no manager is known.

        `fraction` is a random number in [0, 1). Addresses in `tried` are chosen only as a fallback.
        """
        candidates = [peer for peer in self.entries if peer.address not in tried]
        candidates = candidates or list(self.entries)
        if not candidates:
            return None
        remaining = fraction * sum(peer.weight for peer in candidates)
        for peer in candidates:
            remaining -= peer.weight
            if remaining < 0:
                return peer.address
        return candidates[-1].address


def _adjust_weight(weight: int, *, succeeded: bool) -> int:
    return min(weight * 2, _MAX_WEIGHT) if succeeded else max(weight // 4, _MIN_WEIGHT)


# Choose how a node reaches the leader: directly, or relayed by the follower that redirected it.
#
#     DIRECT ── the attempt times out ────────────────────────► RELAYED
#        └───── it fails in another way ──► SUSPECT ── retry ──────┘
#
# After a relayed attempt, the next attempt is DIRECT again. A leader that refuses the connection
# has probably just exited, so the node falls back to the relay only on the next attempt.


class LinkState(Enum):
    """The route of the latest attempt, which determines the next attempt's route."""

    DIRECT = auto()
    SUSPECT = auto()
    RELAYED = auto()


class LinkFailure(Enum):
    """How a direct attempt failed."""

    NO_RESPONSE = auto()  # no packets were received from the leader
    INCONCLUSIVE = auto()  # the link or the leader may be at fault
    ERROR_RESPONSE = auto()  # the leader responded, so the link works


class LeaderLink(Struct, frozen=True):
    """The state of the link to the leader at `address`."""

    state: LinkState = LinkState.DIRECT
    address: str = ""

    @property
    def is_relayed(self) -> bool:
        """Whether the current connection attempt is relayed through a follower."""
        return self.state is LinkState.RELAYED

    def start_attempt(self, address: str) -> LeaderLink:
        """Return the state for a new attempt to reach this leader."""
        is_retry = self.state is LinkState.SUSPECT and self.address == address
        return LeaderLink(LinkState.RELAYED if is_retry else LinkState.DIRECT, address)

    def record_failure(self, failure: LinkFailure) -> LeaderLink:
        """Return the state after a direct attempt has failed."""
        return LeaderLink(_STATE_BY_FAILURE[failure], self.address)

    def record_session(self) -> LeaderLink:
        """Return the state after a session has been established with any manager."""
        return self if self.is_relayed else LeaderLink(LinkState.DIRECT, self.address)


_STATE_BY_FAILURE = {
    LinkFailure.NO_RESPONSE: LinkState.RELAYED,
    LinkFailure.INCONCLUSIVE: LinkState.SUSPECT,
    LinkFailure.ERROR_RESPONSE: LinkState.DIRECT,
}


# Choose the ping interval of a session, and the reconnect backoff after a failure.
#
# The leader reschedules a node's tasks within seconds of losing contact, so the node must reconnect
# quickly. In a large cluster, the leader announces a reconnect window: the nodes spread their
# attempts over that period, and the leader waits longer for them.

_PING_INTERVAL_S = 1.5
# The ping interval as a multiple of the reconnect window. With this factor, all nodes combined send
# about as many pings as the leader would if it pinged them instead.
_PING_INTERVAL_FACTOR = 2
_INITIAL_DELAY_S, _FAST_MAX_DELAY_S, _SLOW_MAX_DELAY_S = 0.1, 1.0, 8.0
_FAST_RETRY_PERIOD_S = 120.0
_FAST_RETRY_HEARTBEATS = 4


class RegistrationFailure(Enum):
    """The stage at which an attempt to register failed."""

    UNREACHABLE = auto()  # no manager accepted a connection, so retries add no load
    NOT_REGISTERED = auto()  # a manager was reached, but no session was established
    REFUSED = auto()  # the node was rejected, which requires operator intervention


def get_ping_interval_s(reconnect_window_s: float) -> float:
    """Return how long a session may be idle before the agent checks its connection."""
    return max(_PING_INTERVAL_S, _PING_INTERVAL_FACTOR * reconnect_window_s)


def choose_backoff(
    failure: RegistrationFailure, outage_s: float, heartbeat_s: float, reconnect_window_s: float
) -> Backoff:
    """Return the backoff after a failure.

    outage_s:  the time since the last session; infinite if there has been no session yet, because
               the cluster's size is then unknown.
    """
    is_short_outage = outage_s < max(_FAST_RETRY_PERIOD_S, _FAST_RETRY_HEARTBEATS * heartbeat_s)
    if failure is RegistrationFailure.UNREACHABLE or (
        failure is RegistrationFailure.NOT_REGISTERED and is_short_outage
    ):
        max_s = min(max(_FAST_MAX_DELAY_S, reconnect_window_s), _SLOW_MAX_DELAY_S)
        return Backoff(_INITIAL_DELAY_S, max_s)
    return Backoff(_INITIAL_DELAY_S, _SLOW_MAX_DELAY_S)
