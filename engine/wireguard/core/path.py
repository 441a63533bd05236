"""The state machine that finds and keeps a working endpoint for one peer.

                 reply or handshake           relayed, now and then
    SEARCHING ───────────────────────► UP ◄───────────────────────► TRYING_DIRECT
        ▲                             │  ▲
        │              a ping is lost ▼  │ reply, or any packet
        └──────────────────────────── SUSPECT
                 silence

WireGuard moves a peer's endpoint to the source of its last packet. So the two ends need not agree
on a path, and an endpoint is only written while the peer is silent, or for a moment's trial.

Each attempt of a search recreates the peer. WireGuard would otherwise wait 15 s before it gives up
a session, and 5 s between handshakes.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from engine.wireguard.core.addresses import get_relay_slot, get_slot_address
from engine.wireguard.core.probes import Probe, ProbeKind
from engine.wireguard.core.wg_format import PeerEntry
from skep.api.types.networking.wireguard import WireGuardPeer

_REPLY_TIMEOUT_S: Final = 0.5  # also the grid on which all peers' regular pings are sent
_SUSPECT_S: Final = 1.0
_SUSPECT_PING_S: Final = 0.25
_ATTEMPTS_S: Final = (0.5, 1.0, 2.0)  # in a search's first, second and later rounds
# Two handshakes that cross each other both fail, so the two ends of a path keep different paces.
_FAST_PACE, _SLOW_PACE = 0.8, 1.2
_QUICK_RETRY_S: Final = 0.15  # after a restart: in a rotation, both ends often start together
_FIRST_SEARCH_PING_S: Final = 0.05
_UNREACHABLE_AFTER_S: Final = 2.0
_DIRECT_BEFORE_RELAYS: Final = 2
# Packets to the peer are lost during a failed trial. The lengths alternate, because a reply that
# arrives just as the relayed endpoint is written back is missed.
_TRIALS_S: Final = (0.02, 0.05)
_PING_AFTER_TRIAL_S: Final = 0.3
_MIN_TRIAL_PAUSE_S, _MAX_TRIAL_PAUSE_S = 2.0, 60.0


class PathState(Enum):
    """A state of the diagram above."""

    SEARCHING = auto()
    UP = auto()
    SUSPECT = auto()
    TRYING_DIRECT = auto()


class Move(NamedTuple):
    """Set the peer's endpoint; with `is_reset`, on a new entry without sessions."""

    endpoint: str
    is_reset: bool = False


class Path:
    """The path to one peer. Times are monotonic seconds.

    last_endpoint:  the endpoint that worked last.
    is_fast:        this end retries sooner. It must be set at exactly one of the two ends.
    """

    def __init__(self, peer: WireGuardPeer, last_endpoint: str, *, is_fast: bool) -> None:
        self.peer = peer
        self.last_endpoint = last_endpoint
        self.endpoint = ""
        self.state = PathState.SEARCHING
        self.is_reachable = False
        self.deadline_s = 0.0
        self.next_ping_s = math.inf
        self._is_fast = is_fast
        self._sequence = 0  # changes with each move, so that older replies prove nothing
        self._has_reply = self._has_pinged_back = False
        self._received_bytes = 0
        self._pinged_s = self._round_trip_s = 0.0
        self._candidates: list[str] = []
        self._round = -1
        self._search_ping_s = _FIRST_SEARCH_PING_S
        self._unreachable_s = math.inf
        self._trials = 0
        self._next_trial_s = math.inf

    @property
    def relay_slot(self) -> int:
        """The slot of the relay through which packets go; 0 if they go directly."""
        is_trying = self.state is PathState.TRYING_DIRECT
        return get_relay_slot(self.last_endpoint if is_trying else self.endpoint)

    @property
    def due_s(self) -> float:
        """The time at which `advance` has work to do."""
        is_idle = self.state is PathState.UP and self.deadline_s == math.inf
        return self._next_trial_s if is_idle else self.deadline_s

    def update(self, peer: WireGuardPeer) -> None:
        """Take a new description of the peer. A working endpoint stays."""
        if peer.Endpoints != self.peer.Endpoints:
            self._trials, self._next_trial_s = 0, math.inf
            self._candidates, self._round = [], -1
        self.peer = peer

    def adopt(self, entry: PeerEntry, now_s: float) -> None:
        """Continue with a session that the previous daemon has left."""
        self.last_endpoint = entry.endpoint
        self._suspect(entry, now_s)

    def restart(self, now_s: float) -> None:
        """Search after a loss of the session that says nothing against the last endpoint."""
        self._start_search(now_s)
        self._candidates = [self.last_endpoint] if self.last_endpoint else []

    def check(self, entry: PeerEntry, now_s: float) -> None:
        """Verify a working path now, since it may have been lost."""
        if self.state is PathState.UP:
            self._suspect(entry, now_s)

    def on_reply(self, sequence: int, now_s: float) -> None:
        """Record the reply to a ping."""
        if sequence != self._sequence:
            return
        if self.state is PathState.UP and self.deadline_s < math.inf:
            self._round_trip_s = now_s - self._pinged_s
        self._has_reply = self.state is not PathState.UP
        self.deadline_s = 0.0 if self._has_reply else math.inf

    def on_new_path(self) -> None:
        """Record that the peer has reached this node on a new path."""
        if self.state is PathState.SEARCHING and not self._has_pinged_back:
            self._has_pinged_back, self.next_ping_s = True, 0.0

    def take_ping(self, now_s: float, interval_s: float) -> Probe:
        """Return the ping that is due, and schedule the next one."""
        kind, self._pinged_s = ProbeKind.LIVENESS, now_s
        match self.state:
            case PathState.UP:
                self.next_ping_s = _round_up(now_s + interval_s, _REPLY_TIMEOUT_S)
                self.deadline_s = min(self.deadline_s, now_s + _REPLY_TIMEOUT_S)
            case PathState.SUSPECT:
                self.next_ping_s = now_s + _SUSPECT_PING_S
            case PathState.SEARCHING:
                kind, self.next_ping_s = ProbeKind.NEW_PATH, now_s + self._search_ping_s
                self._search_ping_s *= 2
            case PathState.TRYING_DIRECT:
                kind, self.next_ping_s = ProbeKind.NEW_PATH, math.inf
        return Probe(self.peer.Address, kind, self._sequence)

    def observe(self, entry: PeerEntry, now_s: float) -> None:
        """Take the interface's view of the peer, and accept any proof that the path works."""
        self.endpoint = entry.endpoint
        if self._has_reply and not entry.handshake_s:  # the reply is newer than the entry
            self._has_reply, self.deadline_s = False, now_s + _FIRST_SEARCH_PING_S
        is_due = now_s >= self.deadline_s
        # Without a reply, other evidence counts at the deadline: some hosts ignore all pings.
        match self.state:
            case PathState.SEARCHING:
                works = is_due and entry.handshake_s > 0 and self._round >= 0
            case PathState.SUSPECT:
                works = is_due and entry.received_bytes > self._received_bytes
            case _:
                works = False
        if works or self._has_reply:
            self._set_up(now_s + _REPLY_TIMEOUT_S)
        if self.state is PathState.UP:
            self.last_endpoint = entry.endpoint
            self._schedule_trial(now_s)

    def advance(self, entry: PeerEntry, now_s: float, relays: Mapping[int, int]) -> Move | None:
        """Act on a deadline that has passed. `relays` has the usable slots, with their ports."""
        if now_s < self.due_s:
            return None
        match self.state:
            case PathState.UP if now_s >= self.deadline_s:
                self._suspect(entry, now_s)
                return None
            case PathState.UP:
                return self._try_direct(now_s)
            case PathState.TRYING_DIRECT:
                # The delay lets a slow reply move the endpoint first. The ping then corrects a
                # peer that hears this node directly, but cannot answer that way.
                is_unmoved = not get_relay_slot(entry.endpoint)
                self._set_up(now_s + _PING_AFTER_TRIAL_S)
                self._schedule_trial(now_s)
                return self._move(self.last_endpoint) if is_unmoved else None
            case PathState.SUSPECT:
                self._start_search(now_s)
        return self._attempt(now_s, relays)

    def _set_up(self, next_ping_s: float) -> None:
        self.state, self.is_reachable, self._has_reply = PathState.UP, True, False
        self.deadline_s, self.next_ping_s = math.inf, next_ping_s

    def _suspect(self, entry: PeerEntry, now_s: float) -> None:
        self.state, self._received_bytes = PathState.SUSPECT, entry.received_bytes
        self.deadline_s, self.next_ping_s = now_s + _SUSPECT_S, now_s

    def _start_search(self, now_s: float) -> None:
        if self.state is not PathState.SEARCHING:
            self._unreachable_s = now_s + _UNREACHABLE_AFTER_S
        self.state, self.deadline_s, self._has_reply = PathState.SEARCHING, now_s, False
        self._candidates, self._round = [], -1
        self._trials, self._next_trial_s = 0, math.inf

    def _attempt(self, now_s: float, relays: Mapping[int, int]) -> Move | None:
        self.is_reachable &= now_s < self._unreachable_s
        candidates = [c for c in self._candidates if get_relay_slot(c) in (0, *relays)]
        is_restart = self._round < 0 and bool(candidates)
        if self._round < 0 or not candidates:
            self._round += 1
            candidates += self._list_candidates(relays)
        self._candidates = candidates[1:]
        self.deadline_s = self._choose_deadline_s(now_s, is_restart=is_restart)
        self.next_ping_s, self._has_pinged_back = now_s, False
        self._search_ping_s = _FIRST_SEARCH_PING_S if self._round == 0 else math.inf
        return self._move(candidates[0] if candidates else "", is_reset=True)

    def _choose_deadline_s(self, now_s: float, *, is_restart: bool) -> float:
        now_s += 1.5 * self._round_trip_s  # a handshake, and the packet that confirms it
        if is_restart and self._is_fast:
            return now_s + _QUICK_RETRY_S
        pace = _FAST_PACE if self._is_fast else _SLOW_PACE
        deadline_s = now_s + pace * _ATTEMPTS_S[min(self._round, len(_ATTEMPTS_S) - 1)]
        return _round_up(deadline_s, _REPLY_TIMEOUT_S) if self._round else deadline_s

    def _list_candidates(self, relays: Mapping[int, int]) -> list[str]:
        direct, last = self.peer.Endpoints, self.last_endpoint
        relayed = [
            f"{get_slot_address(self.peer.Address, slot)}:{port}"
            for slot, port in sorted(relays.items())
        ]
        first = () if get_relay_slot(last) else (last, *direct[:_DIRECT_BEFORE_RELAYS])
        relayed.sort(key=lambda endpoint: endpoint != last)
        return [*filter(None, dict.fromkeys((*first, *relayed, *direct)))]

    def _schedule_trial(self, now_s: float) -> None:
        if not get_relay_slot(self.last_endpoint) or not self.peer.Endpoints:
            self._trials, self._next_trial_s = 0, math.inf
        elif self._next_trial_s == math.inf:
            rounds, index = divmod(self._trials, len(self.peer.Endpoints))
            pause_s = _MIN_TRIAL_PAUSE_S * 2 ** (0 if index else min(rounds, 8))
            due_s = now_s + min(pause_s, _MAX_TRIAL_PAUSE_S)
            self._next_trial_s = _round_up(due_s, _MIN_TRIAL_PAUSE_S)

    def _try_direct(self, now_s: float) -> Move:
        rounds, index = divmod(self._trials, len(self.peer.Endpoints))
        self.state, self.next_ping_s = PathState.TRYING_DIRECT, now_s
        self.deadline_s = now_s + _TRIALS_S[rounds % len(_TRIALS_S)]
        self._trials, self._next_trial_s = self._trials + 1, math.inf
        return self._move(self.peer.Endpoints[index])

    def _move(self, endpoint: str, *, is_reset: bool = False) -> Move:
        self.endpoint, self._sequence = endpoint, (self._sequence + 1) & 0xFFFF
        return Move(endpoint, is_reset)


def _round_up(time_s: float, step_s: float) -> float:
    """Round a time up to a grid, so that one wake-up serves many peers."""
    return math.ceil(time_s / step_s) * step_s
