"""The table of agent sessions, and the heartbeat timeout after which a node is marked down."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from itertools import takewhile

# Number of consecutive missed heartbeats after which a node counts as down.
MAX_MISSED_HEARTBEATS = 3
# If the heartbeat period is at least this long, a session whose connection broke expires early: by
# default 12.5 s after the last contact. That is long enough to survive a 10 s network outage, and
# still shorter than the time that Docker takes to replace a task.
_MIN_PERIOD_FOR_GRACE_S = 5.0
_EARLY_EXPIRY_S = 2.5  # such a session expires this long before the heartbeat timeout
# A longer period than the default asks for patience, so no tasks start before the node is down.
_MAX_PERIOD_FOR_STAND_INS_S = 5.0
# How long it takes to detect that a connection's peer has stopped responding.
_DETECTION_DELAY_S = 2.0
# If more than this number and this fraction of the connections break, the fault is probably in
# this manager or the network. Nodes are then marked down only by the heartbeat timeout, because
# rescheduling all their tasks at once would only add load.
MASS_FAILURE_COUNT = 3
MASS_FAILURE_FRACTION = 0.25
# Number of heartbeat periods after which a heartbeat is overdue.
OVERDUE_PERIODS = 2
# If more nodes than this have yet to register with a new leader, some may be queued or backing off.
# Each registration then keeps the remaining nodes from expiring for `MASS_REGISTRATION_TIMEOUTS`
# heartbeat timeouts.
MASS_REGISTRATION_COUNT = 10
MASS_REGISTRATION_TIMEOUTS = 2
# Number of heartbeat timeouts after which a node expires despite congestion. The extension is
# bounded, because anyone who can reach the manager's port could sustain the congestion.
CONGESTED_TIMEOUTS = 10
# The time that a node with reachable tasks gets for an announced restart. It exceeds the time-outs
# of the systemd unit for a stop and a start.
RESTART_TIMEOUT_S = 300.0


def compute_grace_period_s(period_s: float) -> float:
    """Return how long a node keeps its tasks after its connection has timed out."""
    timeout_s = period_s * MAX_MISSED_HEARTBEATS
    if period_s < _MIN_PERIOD_FOR_GRACE_S:
        return timeout_s
    return timeout_s - _EARLY_EXPIRY_S - _DETECTION_DELAY_S


class SessionTable:
    """The agents' sessions, at most one per node.

    A session expires `MAX_MISSED_HEARTBEATS` periods after its last heartbeat, or `grace_period_s`
    after its connection broke, whichever comes first. Unless the period is short, the break counts
    as a heartbeat, so that the tolerated outage does not depend on when the last heartbeat came.
    If the host still responds, the connection was reset rather than timed out. No time was spent
    on detection, so `_DETECTION_DELAY_S` is added to the grace period.

    The grace period does not apply if the node is *paused* (its agent has announced a restart), if
    many connections broke at once, or if this manager is lagging, which makes agents time out.
    If many heartbeats are overdue on open connections, this manager is too slow to process them,
    so they are treated as received. While a paused node's tasks are reachable, it outlasts the
    heartbeat timeout, up to `RESTART_TIMEOUT_S` from its announcement or from the leader change.

    After a leader change, nodes are *awaited*: they have no session, and must register within the
    heartbeat timeout. An awaited node is *suspected* if it is a manager whose Raft member is also
    unreachable, and must then register within the grace period. Paused nodes are exempt, since the
    Raft member stops with the daemon. While many nodes are awaited, each registration restarts the
    timeout of the remaining nodes, which may be queued behind it.
    A node is *absent* if its connection broke or if it is suspected.

    A node's expiry is deferred for as long as this manager is delaying its registration. The
    manager cannot tell which nodes are stuck in slow handshakes. So while it is *congested*, and
    for one heartbeat timeout afterwards, the timeout is multiplied by `CONGESTED_TIMEOUTS` for all
    nodes that are not suspected.

    Units:   now_s is in seconds on the `NodeClock`, which excludes this manager's own stalls.
    """

    def __init__(self, period_s: float, grace_period_s: float) -> None:
        self.period_s = period_s
        self.grace_period_s = grace_period_s
        self._session_ids: dict[str, str] = {}
        # Keyed by node id, oldest heartbeat first. An update moves the entry to the end.
        self._last_heartbeat: dict[str, float] = {}
        self._disconnected_since: dict[str, float] = {}
        self._detected_immediately: set[str] = set()
        # Like `_disconnected_since`, but includes paused nodes, and is never reset.
        self._absent_since: dict[str, float] = {}
        self._paused_since: dict[str, float] = {}
        self._awaited_since: dict[str, float] = {}
        self._last_registration_s = self._last_congestion_s = float("-inf")
        self._deferred_until: dict[str, float] = {}

    def __len__(self) -> int:
        return len(self._session_ids)

    def has(self, node_id: str) -> bool:
        """Return whether the node has a session."""
        return node_id in self._session_ids

    def is_current(self, node_id: str, session_id: str) -> bool:
        """Return whether this is the node's current session."""
        return self._session_ids.get(node_id) == session_id

    def register(self, node_id: str, session_id: str, now_s: float) -> None:
        """Start a node's session, replacing any earlier one."""
        if node_id in self._awaited_since and len(self._awaited_since) > MASS_REGISTRATION_COUNT:
            self._last_registration_s = now_s
        self.remove(node_id)
        self._session_ids[node_id] = session_id
        self._last_heartbeat[node_id] = now_s

    def heartbeat(self, node_id: str, session_id: str, now_s: float) -> bool:
        """Record a heartbeat; return False if the session is not current."""
        if not self.is_current(node_id, session_id):
            return False
        self._forget_absence(node_id)
        self._restart_timeout(node_id, now_s)
        return True

    def mark_disconnected(self, node_id: str, session_id: str, now_s: float) -> None:
        """Record a broken connection; ignored when the node has another session."""
        if not self.is_current(node_id, session_id) or node_id in self._absent_since:
            return
        self._absent_since[node_id] = now_s
        if self.period_s >= _MIN_PERIOD_FOR_GRACE_S:
            self._restart_timeout(node_id, now_s)
        if node_id not in self._paused_since:
            self._disconnected_since[node_id] = now_s

    @property
    def absent_since(self) -> Mapping[str, float]:
        """When each absent node lost its connection or became suspected."""
        return self._absent_since

    def list_overdue(self, now_s: float) -> list[str]:
        """Return the nodes that have sent no heartbeat for `OVERDUE_PERIODS` periods."""
        cutoff_s = now_s - self.period_s * OVERDUE_PERIODS
        return [
            *_list_expired_nodes(self._last_heartbeat, cutoff_s),
            *_list_expired_nodes(self._awaited_since, cutoff_s),
        ]

    def list_sudden_losses(self, now_s: float) -> list[str]:
        """Return the absent nodes whose tasks may get stand-ins, as nothing else explains it."""
        if (
            self.period_s > _MAX_PERIOD_FOR_STAND_INS_S
            or len(self._disconnected_since) > MASS_FAILURE_COUNT
            or self._was_congested(now_s)
        ):
            return []
        return [
            id_ for id_ in self._disconnected_since if self._deferred_until.get(id_, now_s) <= now_s
        ]

    def is_mass_failure(self, node_ids: Collection[str]) -> bool:
        """Return whether so many nodes are failing that this manager or the network is at fault."""
        return len(node_ids) > max(
            MASS_FAILURE_COUNT, len(self._session_ids) * MASS_FAILURE_FRACTION
        )

    def pause(self, node_id: str, session_id: str, now_s: float) -> bool:
        """Record that an agent is restarting; return False if the session is not current."""
        if not self.heartbeat(node_id, session_id, now_s):
            return False
        self._paused_since[node_id] = now_s
        return True

    def mark_host_alive(self, node_id: str) -> None:
        """Record that a node's host responds, although the session's connection broke."""
        if node_id in self._disconnected_since:
            self._detected_immediately.add(node_id)

    def defer_expiry(self, node_id: str, until_s: float) -> None:
        """Keep a node from expiring before this time, or until it has a new session."""
        self._deferred_until[node_id] = until_s

    def remove(self, node_id: str) -> bool:
        """Delete a node's session; return whether it had one."""
        for times in (self._last_heartbeat, self._awaited_since, self._deferred_until):
            times.pop(node_id, None)
        self._forget_absence(node_id)
        self._paused_since.pop(node_id, None)
        return self._session_ids.pop(node_id, None) is not None

    def wait_for(self, node_id: str, now_s: float, *, is_paused: bool = False) -> None:
        """Wait for a node to register after a leader change, as if it had sent a heartbeat now."""
        if node_id in self._session_ids:
            return
        self._awaited_since.setdefault(node_id, now_s)
        if is_paused:
            self._paused_since[node_id] = now_s

    def suspect(self, node_ids: Collection[str], now_s: float) -> None:
        """Mark these awaited nodes as probably dead, and clear the mark on the other nodes."""
        for node_id in self._absent_since.keys() & self._awaited_since.keys():
            if node_id not in node_ids:
                self._forget_absence(node_id)
        for node_id in self._awaited_since.keys() & node_ids:
            self._absent_since.setdefault(node_id, now_s)
            if node_id not in self._paused_since:
                self._disconnected_since[node_id] = self._awaited_since[node_id]
                self._detected_immediately.add(node_id)

    def change_period(self, period_s: float) -> None:
        """Change the heartbeat period.

        If the period gets shorter, the deadlines are extended by the difference, because each agent
        still sends its next heartbeat after the old period.
        """
        if (reduction_s := self.period_s - period_s) > 0:
            for node_id in self._last_heartbeat:
                self._last_heartbeat[node_id] += reduction_s
        self.period_s = period_s

    def expire(
        self,
        now_s: float,
        *,
        is_behind: bool = False,
        is_congested: bool = False,
        may_serve: Callable[[str], bool] = lambda _node_id: False,
    ) -> list[str]:
        """Delete the sessions whose deadline has passed, and return their nodes.

        may_serve:  returns whether a node's tasks may still be reachable.
        """
        if is_congested:
            self._last_congestion_s = now_s
        was_congested = self._was_congested(now_s)
        self._extend_on_mass_disconnect(now_s, is_behind=is_behind or was_congested)
        self._extend_on_mass_timeout(now_s)
        cutoff_s = now_s - self._timeout_s * (CONGESTED_TIMEOUTS if was_congested else 1)
        are_nodes_registering = (
            now_s < self._last_registration_s + self._timeout_s * MASS_REGISTRATION_TIMEOUTS
        )
        overdue = [
            *_list_expired_nodes(self._last_heartbeat, cutoff_s),
            *(() if are_nodes_registering else _list_expired_nodes(self._awaited_since, cutoff_s)),
            *(id_ for id_ in self._disconnected_since if self._get_grace_end_s(id_) <= now_s),
        ]
        expired = [
            node_id
            for node_id in dict.fromkeys(overdue)
            if self._deferred_until.get(node_id, now_s) <= now_s
            and not (self._is_restarting(node_id, now_s) and may_serve(node_id))
        ]
        for node_id in expired:
            self.remove(node_id)
        return expired

    def next_expiry_s(self) -> float | None:
        """Return the earliest time at which a session may expire, or None if there are none."""
        timeouts_s = (
            next(iter(times.values())) + self._timeout_s
            for times in (self._last_heartbeat, self._awaited_since)
            if times
        )
        return min(
            [*timeouts_s, *map(self._get_grace_end_s, self._disconnected_since)], default=None
        )

    def _was_congested(self, now_s: float) -> bool:
        return now_s < self._last_congestion_s + self._timeout_s

    def _is_restarting(self, node_id: str, now_s: float) -> bool:
        since_s = self._paused_since.get(node_id)
        return since_s is not None and now_s < since_s + RESTART_TIMEOUT_S

    def _get_grace_end_s(self, node_id: str) -> float:
        extra_s = _DETECTION_DELAY_S if node_id in self._detected_immediately else 0
        return self._disconnected_since[node_id] + self.grace_period_s + extra_s

    def _restart_timeout(self, node_id: str, now_s: float) -> None:
        # Keep the extension of `change_period`: a report counts as a heartbeat, but its response
        # does not tell the agent the new period.
        if self._last_heartbeat[node_id] <= now_s:
            del self._last_heartbeat[node_id]
            self._last_heartbeat[node_id] = now_s

    def _forget_absence(self, node_id: str) -> None:
        self._absent_since.pop(node_id, None)
        self._disconnected_since.pop(node_id, None)
        self._detected_immediately.discard(node_id)

    def _extend_on_mass_disconnect(self, now_s: float, *, is_behind: bool) -> None:
        """Restart the grace period of broken connections while this manager may be the cause."""
        disconnected = [
            node_id for node_id in self._disconnected_since if node_id in self._session_ids
        ]
        if is_behind or self.is_mass_failure(disconnected):
            for node_id in disconnected:
                self._disconnected_since[node_id] = now_s

    def _extend_on_mass_timeout(self, now_s: float) -> None:
        """Reset the deadlines of connected nodes while too many of their heartbeats are overdue."""
        overdue = _list_expired_nodes(self._last_heartbeat, now_s - self.period_s * OVERDUE_PERIODS)
        connected = [
            node_id
            for node_id in overdue
            if node_id not in self._disconnected_since and node_id not in self._paused_since
        ]
        if self.is_mass_failure(connected):
            for node_id in connected:
                self._restart_timeout(node_id, now_s)

    @property
    def _timeout_s(self) -> float:
        return self.period_s * MAX_MISSED_HEARTBEATS


def _list_expired_nodes(times: Mapping[str, float], cutoff_s: float) -> list[str]:
    """Return the nodes whose time is at or before the cutoff; `times` is sorted, oldest first."""
    return list(takewhile(lambda node_id: times[node_id] <= cutoff_s, times))
