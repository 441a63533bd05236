"""Track the health of the tunnel path to another node: reachability, path MTU and packet loss.

                       a probe is overdue              4 rounds are overdue
        answering ───────────────────────► suspected ───────────────────────► failed
            ▲  ▲                               │                              ▲   │ an answer
            │  └────────── an answer ──────────┘         4 rounds are overdue │   ▼
            └──────────────────────────────── the hold time has passed ────── held

The tasks behind a failed or held path are *withdrawn* from load balancing; the hold time dampens
flapping. A *round* is a set of probes sent together. Each probe takes a *route*, from a local
address to a *responder*, an endpoint on the other node. Time is counted in *ticks* of the prober,
which reads all replies before each tick, so that a local stall cannot cause a probe to time out.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from math import ceil
from typing import Final, NamedTuple

from engine.paths.core.frames import SMALL_BYTES, ProbeKind
from engine.paths.core.routes import PathKey, PathSpec, Route

TICK_S: Final = 0.1

_ROUNDS_TO_FAIL: Final = 4
_ROUTES_PER_BURST: Final = 2
_FIRST_TIMEOUT_TICKS: Final = 5
_MAX_ROUND_TRIP_TICKS: Final = 20
_ROUND_TRIP_DECAY: Final = 0.9
# The hold time doubles with each failure, until the path has been stable for a while.
_MIN_HOLD_TICKS, _MAX_HOLD_TICKS, _STABLE_TICKS = 10, 160, 300
_MTU_CHECK_INTERVAL_TICKS: Final = 50

_LOSS_SAMPLES: Final = 32
# 25% loss delays many connections by seconds. Two thresholds (hysteresis) prevent flapping.
_HIGH_LOSS_COUNT, _NORMAL_LOSS_COUNT = 8, 3


# The number of consecutive failed attempts that ends a phase of path MTU discovery.

_MAX_MTU_ATTEMPTS: Final = 3
# The lower bound of the MTU search. Every real link has a larger MTU, so if no larger probe gets a
# reply, the responder is rejecting the probes and the result is discarded.
_MTU_FLOOR_BYTES: Final = 400


class MtuDiscovery:
    """Path MTU discovery for one path. Sizes refer to the IP packets inside the tunnel.

        idle ──► checking ── 3 attempts lost ──► searching ── 3 attempts, no progress ──► idle
          ▲         │                               │                                (with limit)
          └─────────┴───── the full size arrives ───┘

    limit_bytes: the discovered path MTU; 0 if it is unknown or full-sized packets get through.
    """

    def __init__(self, full_bytes: int) -> None:
        self.full_bytes = full_bytes
        self.limit_bytes = 0
        self._largest_bytes = 0  # the lower bound of the search; 0 if no search is in progress
        self._attempts = 0

    @property
    def is_idle(self) -> bool:
        """Whether no check is in progress."""
        return not self._attempts and not self._largest_bytes

    def start_attempt(self) -> list[int]:
        """Return the sizes to probe. Call it once per timeout, while small probes get replies."""
        self._attempts += 1
        if self._attempts > _MAX_MTU_ATTEMPTS and self._largest_bytes:
            is_conclusive = self._largest_bytes > _MTU_FLOOR_BYTES
            self.limit_bytes = self._largest_bytes if is_conclusive else 0
            self._largest_bytes = self._attempts = 0
            return []
        if self._attempts > _MAX_MTU_ATTEMPTS:
            self._largest_bytes, self._attempts = _MTU_FLOOR_BYTES, 1
        if not (largest := self._largest_bytes):
            return [self.full_bytes]
        # Probe at power-of-two offsets, so that each attempt at least halves the remaining gap.
        sizes = {largest + (1 << bit) for bit in range(self.full_bytes.bit_length())}
        sizes |= {self.limit_bytes, self.full_bytes}
        return sorted(size for size in sizes if largest < size <= self.full_bytes)

    def on_reply(self, size_bytes: int) -> None:
        """Record that a probe of this size was answered."""
        if size_bytes >= self.full_bytes:
            self.limit_bytes = self._largest_bytes = self._attempts = 0
        elif 0 < self._largest_bytes < size_bytes:
            self._largest_bytes, self._attempts = size_bytes, 0

    def abort(self) -> None:
        """End the check without a result. Call it when even small probes are lost."""
        self._largest_bytes = self._attempts = 0


class LossMeter:
    """Measures packet loss over the most recent probes.

    A probe counts as lost only once a later, identical probe gets a reply. As a result, late
    replies do not count as loss, nor does silence from a responder that exited or ignores pings.
    """

    def __init__(self) -> None:
        self.is_high = False
        self._pending: deque[tuple[Hashable, int]] = deque(maxlen=_HIGH_LOSS_COUNT)
        self._losses: deque[bool] = deque(maxlen=_LOSS_SAMPLES)

    def on_sent(self, probe: Hashable, tick: int) -> None:
        """Record a regular probe."""
        self._pending.append((probe, tick))

    def on_reply(self, probe: Hashable, sent_at: int) -> None:
        """Record the reply to a small probe that was sent at tick `sent_at`."""
        for other, tick in [*self._pending]:
            if tick <= sent_at and other == probe:
                self._pending.remove((other, tick))
                self._losses.append(tick < sent_at)
        count = sum(self._losses)
        self.is_high = count > _NORMAL_LOSS_COUNT if self.is_high else count >= _HIGH_LOSS_COUNT

    def discard_pending(self) -> None:
        """Discard the probes lost during an outage, which is reported separately."""
        self._pending.clear()


class Probe(NamedTuple):
    """A packet to send."""

    route: Route
    kind: ProbeKind
    size_bytes: int = SMALL_BYTES


class Path:
    """The probing state machine of one path. A `tick` argument is the current time."""

    def __init__(self, key: PathKey, spec: PathSpec) -> None:
        self.key = key
        self.spec = spec
        self.has_replied = False
        self.is_failed = False
        self.withdrawn_at: int | None = None
        self.mtu_discovery = MtuDiscovery(0)
        self.loss = LossMeter()
        self._mtu_check_at = 0
        self._preferred: Probe | None = None  # the small probe that was last answered
        self._preferred_spec = spec  # the spec it was last validated against
        self._replied_at = -1
        self._unanswered: list[int] = []  # the start tick of each unanswered round
        self._next_route = 0
        self._rtt_ticks = 0.0
        self._hold_ticks = 0
        self._resume_at = 0

    @property
    def is_waiting(self) -> bool:
        """Whether a round of probes is still waiting for a reply."""
        return bool(self._unanswered)

    @property
    def is_about_to_fail(self) -> bool:
        """Whether the retries also went unanswered, so random loss is an unlikely cause."""
        return len(self._unanswered) >= _ROUNDS_TO_FAIL - 1

    @property
    def is_impaired(self) -> bool:
        """Whether the path drops large packets or has high packet loss."""
        return bool(self.mtu_discovery.limit_bytes) or self.loss.is_high

    @property
    def is_checking_mtu(self) -> bool:
        """Whether a path MTU check is due or in progress."""
        return not self.is_failed and not (self._mtu_check_at and self.mtu_discovery.is_idle)

    def set_spec(self, spec: PathSpec) -> None:
        """Update the routes. Unanswered probes to a responder that has since left are ignored."""
        old, self.spec = self.spec, spec
        if self.is_about_to_fail and not {*old.routes} <= {*spec.routes}:
            del self._unanswered[:-1]

    def start_round(self, tick: int) -> list[Probe]:
        """Return the probes of a regular round."""
        if self._unanswered or not self.spec.routes:
            return []
        if self.is_failed:
            return self._try_next_routes(1)
        self._unanswered.append(tick)
        self._next_route = 0
        if self._preferred_spec is not self.spec:
            self._revalidate_preferred_probe()
        probe = self._preferred or Probe(self.spec.routes[0], ProbeKind.ECHO)
        self.loss.on_sent(probe, tick)
        return [probe]

    def start_mtu_probes(self, tick: int) -> list[Probe]:
        """Return the large probes that are due. Call it after `start_round` has returned probes."""
        preferred = self._preferred
        if preferred is None or self.is_failed or tick < self._mtu_check_at:
            return []
        if self.mtu_discovery.full_bytes != preferred.route.mtu:
            self.mtu_discovery = MtuDiscovery(preferred.route.mtu)
        sizes = self.mtu_discovery.start_attempt()
        self._mtu_check_at = tick + (self._timeout_ticks if sizes else _MTU_CHECK_INTERVAL_TICKS)
        return [preferred._replace(size_bytes=size) for size in sizes]

    def check_timeouts(self, tick: int) -> list[Probe]:
        """Return retries on other routes if a probe is overdue; fail the path after 4 rounds."""
        overdue = sum(tick - sent_at >= self._timeout_ticks for sent_at in self._unanswered)
        if not self.spec.routes:
            self._unanswered.clear()
        elif overdue >= _ROUNDS_TO_FAIL:
            self._fail(tick)
        elif overdue:
            self._unanswered.append(tick)
            return self._try_next_routes(_ROUTES_PER_BURST)
        return []

    def on_reply(self, probe: Probe, sent_at: int, tick: int) -> None:
        """Record the reply to a probe that was sent at tick `sent_at`."""
        if probe.size_bytes != SMALL_BYTES:
            self.mtu_discovery.on_reply(probe.size_bytes)
            if self.mtu_discovery.is_idle:
                self._mtu_check_at = tick + _MTU_CHECK_INTERVAL_TICKS
            return
        self.loss.on_reply(probe, sent_at)
        # Use only the first reply of each round, which identifies the best route.
        if sent_at > self._replied_at:
            self._preferred, self._replied_at = probe, sent_at
            sample = min(tick - sent_at, _MAX_ROUND_TRIP_TICKS)
            self._rtt_ticks = max(sample, self._rtt_ticks * _ROUND_TRIP_DECAY)
            self.on_traffic(tick)

    def on_traffic(self, tick: int) -> None:
        """Record a reply from the peer, either to a probe or to client traffic."""
        self.has_replied = True
        self._unanswered.clear()
        if self.is_failed:
            self.is_failed = False
            self._resume_at, self._mtu_check_at = tick + self._hold_ticks, 0

    def resume_if_due(self, tick: int) -> None:
        """End the withdrawal if the path has answered throughout its hold time."""
        if not self.is_failed and not self._unanswered and tick >= self._resume_at:
            self.withdrawn_at = None

    def request_mtu_check(self) -> None:
        """Schedule a path MTU check for the next round."""
        if self.mtu_discovery.is_idle:
            self._mtu_check_at = 0

    @property
    def _timeout_ticks(self) -> int:
        if not self._rtt_ticks:
            return _FIRST_TIMEOUT_TICKS
        return 1 if self._rtt_ticks <= 1 else ceil(self._rtt_ticks) + 1

    def _revalidate_preferred_probe(self) -> None:
        """Reset the preferred probe if its route is gone or the best route has changed.

        Routes are computed lazily, when a path is probed, which saves work in large clusters.
        """
        old, routes = self._preferred_spec.routes, self.spec.routes
        if self._preferred is not None and (
            self._preferred.route not in routes or old[:1] != routes[:1]
        ):
            self._preferred = None
        self._preferred_spec = self.spec

    def _fail(self, tick: int) -> None:
        is_flapping = self._hold_ticks and tick - self._resume_at < _STABLE_TICKS
        self._hold_ticks = (
            min(2 * self._hold_ticks, _MAX_HOLD_TICKS) if is_flapping else _MIN_HOLD_TICKS
        )
        self.is_failed = True
        self._unanswered.clear()
        self.mtu_discovery.abort()
        self.loss.discard_pending()
        if self.withdrawn_at is None:
            self.withdrawn_at = tick

    def _try_next_routes(self, count: int) -> list[Probe]:
        routes, first = self.spec.routes, self._next_route
        self._next_route += count
        return [
            Probe(routes[number % len(routes)], kind)
            for number in range(first, first + count)
            for kind in ProbeKind
        ]
