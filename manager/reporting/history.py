"""A day of usage and traffic, as closed steps that managers copy from each other.

A step is aligned to the wall clock, and never changes. It holds a row for each node and service.
The last hour has fine steps, and the last day has coarse steps, which are folded from the fine.
"""

from __future__ import annotations

import struct
from array import array
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, zip_longest
from sys import intern
from typing import Final, Literal

from msgspec import Struct, msgpack
from msgspec.structs import astuple, replace

from skep.api.types.monitoring.usage import Usage

FINE_STEP_S: Final = 30
COARSE_STEP_S: Final = 300
RETENTION_BY_STEP_S: Final = {FINE_STEP_S: 3600, COARSE_STEP_S: 24 * 3600}
MAX_ROWS: Final = 10_000
"""The most nodes, and the most services, in a step. A step must fit into one gRPC message."""

# Steps from further in the future come from a manager with a wrong clock.
_MAX_CLOCK_SKEW_S = 600
_USAGE = struct.Struct("<4f")
_COUNTERS = msgpack.Decoder(list[int])

StepKey = tuple[int, int]
"""The length of a step, and its start in seconds since the epoch."""
UsageKind = Literal["nodes", "services"]


class StepRows(Struct, frozen=True, gc=False):
    """Rows by object id, in one buffer. `ids` is sorted, and `ends` holds 32-bit offsets."""

    ids: tuple[str, ...] = ()
    ends: bytes = b""
    data: bytes = b""

    def __post_init__(self) -> None:
        if len(self.ends) != 4 * len(self.ids):
            raise ValueError("the number of rows differs from the number of ids")

    def get(self, object_id: str) -> bytes | None:
        """Return an object's row, if it has one."""
        index = bisect_left(self.ids, object_id)
        if index == len(self.ids) or self.ids[index] != object_id:
            return None
        ends = memoryview(self.ends).cast("I")
        return self.data[ends[index - 1] if index else 0 : ends[index]]


class HistoryStep(Struct, frozen=True, kw_only=True):
    """The mean usage of nodes and services in one step, and the requests of the services.

    covered_s:  the part of the step during which a leader collected samples.
    """

    step_s: int
    start_s: int
    covered_s: int
    nodes: StepRows = StepRows()
    services: StepRows = StepRows()
    traffic: StepRows = StepRows()

    @property
    def key(self) -> StepKey:
        """The step's length and start."""
        return self.step_s, self.start_s


def pack_usage(usages: Mapping[str, Usage | None]) -> StepRows:
    """Return the rows for the usage of nodes or services."""
    return _pack_rows({id_: _USAGE.pack(*astuple(usage)) for id_, usage in usages.items() if usage})


def pack_traffic(counters: Mapping[str, Sequence[int]]) -> StepRows:
    """Return the rows for the counters of services, in the order of `traffic_series.py`."""
    return _pack_rows({id_: msgpack.encode(values) for id_, values in counters.items()})


def average_usage(steps: Sequence[HistoryStep], kind: UsageKind, object_id: str) -> Usage | None:
    """Return the mean usage of a node or service in these steps; None if it had no samples."""
    cpu = memory = receive = transmit = total_s = 0.0
    for step in steps:
        if (row := (step.nodes if kind == "nodes" else step.services).get(object_id)) is not None:
            values, weight_s = _USAGE.unpack(row), step.covered_s
            cpu += values[0] * weight_s
            memory += values[1] * weight_s
            receive += values[2] * weight_s
            transmit += values[3] * weight_s
            total_s += weight_s
    if not total_s:
        return None
    return Usage(cpu / total_s, memory / total_s, receive / total_s, transmit / total_s)


def sum_counters(steps: Sequence[HistoryStep], service_id: str) -> list[int]:
    """Return a service's request counters in these steps; an empty list if it had no requests."""
    rows = [_COUNTERS.decode(row) for step in steps if (row := step.traffic.get(service_id))]
    return rows[0] if len(rows) == 1 else list(map(sum, zip_longest(*rows, fillvalue=0)))


def _pack_rows(rows: Mapping[str, bytes]) -> StepRows:
    ids = tuple(sorted(rows)[:MAX_ROWS])
    data = [rows[id_] for id_ in ids]
    return StepRows(ids, array("I", accumulate(map(len, data))).tobytes(), b"".join(data))


def is_retained(key: StepKey, now_s: float) -> bool:
    """Return whether a step belongs into the history. `now_s` counts from the epoch."""
    step_s, start_s = key
    retention_s = RETENTION_BY_STEP_S.get(step_s)
    if retention_s is None or start_s % step_s:
        return False
    return now_s - retention_s - step_s <= start_s <= now_s + _MAX_CLOCK_SKEW_S


class History:
    """A manager's closed steps. They outlive a term of leadership."""

    def __init__(self) -> None:
        self._steps: dict[StepKey, HistoryStep] = {}

    def __iter__(self) -> Iterator[HistoryStep]:
        return iter(self._steps.values())

    def get(self, key: StepKey) -> HistoryStep | None:
        """Return a step, if this manager has it."""
        return self._steps.get(key)

    def list_steps(self, step_s: int) -> list[HistoryStep]:
        """Return the steps of one length, oldest first."""
        return [self._steps[key] for key in sorted(self._steps) if key[0] == step_s]

    def is_wanted(self, key: StepKey, covered_s: int, now_s: float) -> bool:
        """Return whether a step is recent, and covers more than the one that this manager has."""
        known = self._steps.get(key)
        known_s = 0 if known is None else known.covered_s
        return is_retained(key, now_s) and known_s < covered_s <= key[0]

    def add(self, step: HistoryStep, now_s: float) -> None:
        """Keep a step if it is wanted."""
        if self.is_wanted(step.key, step.covered_s, now_s):
            self._steps[step.key] = replace(
                step,
                nodes=_intern_ids(step.nodes),
                services=_intern_ids(step.services),
                traffic=_intern_ids(step.traffic),
            )

    def prune(self, now_s: float) -> None:
        """Forget the steps that are too old."""
        self._steps = {key: step for key, step in self._steps.items() if is_retained(key, now_s)}


def _intern_ids(rows: StepRows) -> StepRows:
    """Share the ids with the other steps, since they are larger than the rows."""
    return replace(rows, ids=tuple(map(intern, rows.ids)))
