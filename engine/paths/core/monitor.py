"""Schedule probes of the tunnel paths to other nodes within a fixed budget, and match the replies.

Regular probes are sent together, in *rounds*. If at most `PATHS_PER_ROUND` paths are in use, each
round probes all of them. Otherwise, paths with recent traffic have priority, and the remaining
paths are probed round-robin.
Traffic on a path counts as a reply, and moves it to the back of the probe queue. Time is counted in
ticks of the prober; a *withdrawn* path is excluded from load balancing (see `path.py`).
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Final, NamedTuple

from engine.paths.core.frames import TOKEN_MASK
from engine.paths.core.path import Path, Probe
from engine.paths.core.routes import PathKey, PathSpec

ROUND_TICKS: Final = 4
PATHS_PER_ROUND: Final = 40

_BUSY_PATHS_PER_ROUND: Final = PATHS_PER_ROUND * 3 // 4
_MTU_CHECKS_PER_ROUND: Final = 8
_UNUSED_ROUND_TICKS: Final = 12
_BUSY_TICKS: Final = 600
_TOKEN_LIFETIME_TICKS: Final = 50
# Don't report brief failures. A new peer gets more time: it may not know this node yet.
_REPORT_AFTER_TICKS, _REPORT_NEW_AFTER_TICKS = 20, 50
_RECHECK_TICKS: Final = 20


class _SentProbe(NamedTuple):
    path: Path
    probe: Probe
    tick: int


class PathMonitor:
    """Tracks the state of all paths from this node, and decides which probes to send.

    Each probe carries a token, which its reply echoes. Tokens count up from `first_token`, which
    should be random.
    """

    def __init__(self, first_token: int) -> None:
        self.tick = 0
        self._token = first_token
        self._paths: dict[PathKey, Path] = {}
        self._used: deque[Path] = deque()
        self._unused: list[Path] = []
        # Maps each recently active path to the tick at which it last carried traffic.
        self._busy: OrderedDict[Path, int] = OrderedDict()
        self._waiting: dict[Path, None] = {}  # paths with unanswered probes
        self._withdrawn: dict[Path, None] = {}
        self._impaired: dict[Path, None] = {}
        self._sent: OrderedDict[int, _SentProbe] = OrderedDict()
        self._next_round_at = self._next_unused_round_at = 0
        self._checks_requested_at = 0

    def __bool__(self) -> bool:
        return bool(self._paths)

    @property
    def ticks_to_sleep(self) -> int:
        """The number of ticks until the next call of `advance`."""
        if self._waiting or self._withdrawn:
            return 1
        return max(self._next_round_at - self.tick, 1)

    @property
    def withdrawn(self) -> frozenset[PathKey]:
        """The paths to nodes whose tasks must not receive new connections."""
        return frozenset(path.key for path in self._withdrawn)

    @property
    def is_about_to_withdraw(self) -> bool:
        """Whether any path is about to fail because its retries are also unanswered."""
        return any(path.is_about_to_fail for path in self._waiting)

    @property
    def is_settled(self) -> bool:
        """Whether every path has answered its small and large probes, or is known to be broken."""
        return all(self._is_path_settled(path) for path in self._paths.values() if path.spec.routes)

    def has_replied(self, key: PathKey) -> bool:
        """Return whether a path is still probed, and has ever answered."""
        return key in self._paths and self._paths[key].has_replied

    def list_failed(self) -> list[Path]:
        """Return the paths that are currently unresponsive."""
        return [path for path in self._withdrawn if path.is_failed]

    def list_silent(self) -> list[Path]:
        """Return the failed paths to the peers that answer on no other path either."""
        return [path for path in self.list_failed() if not self._has_working_sibling(path.key)]

    def list_broken(self) -> list[Path]:
        """Return the paths that have been withdrawn long enough to report, or that lose packets."""
        return [
            path
            for path in self._withdrawn | self._impaired
            if self.is_outage_reportable(path) or path.is_impaired
        ]

    def is_outage_reportable(self, path: Path) -> bool:
        """Return whether a path's failure has lasted long enough to be reported."""
        delay = _REPORT_AFTER_TICKS if path.has_replied else _REPORT_NEW_AFTER_TICKS
        return path.withdrawn_at is not None and self.tick - path.withdrawn_at >= delay

    def set_paths(self, specs: Mapping[PathKey, PathSpec]) -> None:
        """Replace the paths. Existing paths keep their state and their round-robin position."""
        for key in self._paths.keys() - specs.keys():
            self._forget(self._paths.pop(key))
        for key, spec in specs.items():
            if (path := self._paths.get(key)) is None:
                self._paths[key] = Path(key, spec)
                continue
            path.set_spec(spec)
            # Without a route, no probe could ever show that the path has recovered.
            if (path in self._withdrawn or path.is_impaired) and not spec.routes:
                self._forget(path)
                self._paths[key] = Path(key, spec)
        used = {path: None for path in self._paths.values() if path.spec.is_in_use}
        already_queued = dict.fromkeys(path for path in self._used if path in used)
        self._used = deque(already_queued | used)
        self._next_round_at = min(self._next_round_at, self.tick + ROUND_TICKS)
        self._unused = [path for path in self._paths.values() if path not in used]

    def request_checks(self) -> None:
        """Probe all paths, including with large packets, as soon as the budget allows."""
        self._next_round_at = self._next_unused_round_at = 0
        self._checks_requested_at = self.tick
        for path in self._paths.values():
            path.request_mtu_check()

    def advance(
        self, ticks: int, tokens: Iterable[int], active_paths: Iterable[PathKey]
    ) -> list[tuple[int, Probe]]:
        """Advance time by `ticks`, and return the probes to send, each with its token.

        tokens:        the tokens of the probe replies received since the last call.
        active_paths:  paths that have carried replies to client traffic since the last call.
        """
        self.tick += ticks
        self._record_replies(tokens)
        self._record_traffic(active_paths)
        due = [(path, path.check_timeouts(self.tick)) for path in self._waiting if path.is_waiting]
        for path, _ in due:
            if path.is_failed:
                self._withdrawn[path] = None
                self._busy[path] = self.tick
        self._resume_paths()
        mtu_checks = 0
        for path in self._select_paths():
            probes = path.start_round(self.tick)
            if probes and mtu_checks < _MTU_CHECKS_PER_ROUND:
                large_probes = path.start_mtu_probes(self.tick)
                mtu_checks += bool(large_probes)
                probes += large_probes
            due.append((path, probes))
            if path.is_impaired:
                self._impaired[path] = None
            elif self._impaired:
                self._impaired.pop(path, None)
        self._waiting = {path: None for path, _ in due if path.is_waiting}
        return [self._register(path, probe) for path, probes in due for probe in probes]

    def _has_working_sibling(self, key: PathKey) -> bool:
        other = self._paths.get(PathKey(key.address, not key.is_encrypted))
        return other is not None and bool(other.spec.routes) and not other.is_failed

    def _is_path_settled(self, path: Path) -> bool:
        if path.is_impaired:
            return True
        if path.withdrawn_at is None:
            return not path.is_checking_mtu
        # An outage may just have ended, so only probes that were sent after the request count.
        is_rechecked = self.tick - self._checks_requested_at >= _RECHECK_TICKS
        return path.is_failed and is_rechecked and self.is_outage_reportable(path)

    def _record_replies(self, tokens: Iterable[int]) -> None:
        for token in tokens:
            if (sent := self._sent.pop(token, None)) is not None:
                sent.path.on_reply(sent.probe, sent.tick, self.tick)
        while self._sent and (
            next(iter(self._sent.values())).tick < self.tick - _TOKEN_LIFETIME_TICKS
        ):
            self._sent.popitem(last=False)

    def _record_traffic(self, active_paths: Iterable[PathKey]) -> None:
        for key in active_paths:
            if (path := self._paths.get(key)) is not None:
                path.on_traffic(self.tick)
                self._busy[path] = self.tick
                self._busy.move_to_end(path)

    def _resume_paths(self) -> None:
        for path in list(self._withdrawn):
            path.resume_if_due(self.tick)
            if path.withdrawn_at is None:
                del self._withdrawn[path]

    def _select_paths(self) -> Iterable[Path]:
        """Return the paths to probe in this round; empty if no round is due."""
        if self.tick < self._next_round_at:
            return ()
        if len(self._used) <= PATHS_PER_ROUND:
            selected = dict.fromkeys(self._used)
            # Rotate the queue, because only the first few paths get MTU probes in each round.
            self._used.rotate(-_MTU_CHECKS_PER_ROUND)
        else:
            selected = dict.fromkeys(self._take_busy_paths())
            count = PATHS_PER_ROUND - len(selected)
            selected |= dict.fromkeys(islice(self._used, count))
            self._used.rotate(-count)
        # Unused paths are probed less often, except while their state is changing.
        selected = {path: None for path in self._unused if _is_changing(path)} | selected
        self._next_round_at = self.tick + (ROUND_TICKS if selected else _UNUSED_ROUND_TICKS)
        if self.tick >= self._next_unused_round_at:
            self._next_unused_round_at = self.tick + _UNUSED_ROUND_TICKS
            selected = dict.fromkeys(self._unused) | selected
        return selected

    def _take_busy_paths(self) -> Iterator[Path]:
        """Yield paths with recent traffic, least recently probed or active first."""
        for path, last_traffic_at in list(islice(self._busy.items(), _BUSY_PATHS_PER_ROUND)):
            self._busy.move_to_end(path)
            if self.tick - last_traffic_at > _BUSY_TICKS and path not in self._withdrawn:
                del self._busy[path]
            else:
                yield path

    def _register(self, path: Path, probe: Probe) -> tuple[int, Probe]:
        self._token = (self._token + 1) & TOKEN_MASK
        self._sent[self._token] = _SentProbe(path, probe, self.tick)
        return self._token, probe

    def _forget(self, path: Path) -> None:
        for paths in (self._busy, self._waiting, self._withdrawn, self._impaired):
            paths.pop(path, None)


def _is_changing(path: Path) -> bool:
    is_held = path.withdrawn_at is not None and not path.is_failed
    return is_held or path.loss.is_high or (path.has_replied and path.is_checking_mtu)
