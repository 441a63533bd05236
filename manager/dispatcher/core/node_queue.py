"""Rate-limit assignment updates: send them at once when idle, and batch them under load.

An extra message, with the status reports that follow it, costs far more than an extra task in an
existing message. So while many nodes are queued and changes keep arriving, nodes are served at a
limited rate, and their changes accumulate. Urgent and bulk changes use separate queues (*lanes*).
"""

from __future__ import annotations

from collections import OrderedDict
from math import inf
from typing import Final

from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState

URGENT_NODES_PER_S: Final = 300
BULK_NODES_PER_S: Final = 100
BURST_NODE_COUNT: Final = 300
"""The token bucket's burst size: the rate limits apply only after this many nodes."""

# A lane is under load when it holds more than this many nodes.
_HIGH_LOAD_NODE_COUNT = 32
# A burst of changes is over after this quiet period. It grows with the number of waiting nodes,
# because a large deploy has longer gaps.
_MIN_QUIET_PERIOD_S = 0.2
_QUIET_PERIOD_PER_NODE_S = 0.0004
# Throttle while status reports are queued longer than this: more assignments add to the backlog.
_MAX_REPORT_WAIT_S = 0.5
_CONGESTED_NODES_PER_S = 10
_THROTTLE_DELAY_S = 0.02
# Per-lane limits that keep one batch to a few milliseconds of work.
_MAX_BATCH_NODES = 8
_MAX_BATCH_CHANGES = 100
_MAX_URGENT_SLOT = 100


def is_urgent(old: Task | None, task: Task) -> bool:
    """Return whether a change is urgent, that is, not part of a bulk task creation or removal.

    Changes in a service's first `_MAX_URGENT_SLOT` slots are always urgent.
    """
    if 0 < task.slot <= _MAX_URGENT_SLOT:
        return True
    if old is task or task.desired_state is TaskState.REMOVE:
        return False
    is_first_message = old is None or old.status.State < TaskState.ASSIGNED
    return not is_first_message or task.desired_state is TaskState.READY


class NodeQueue:
    """Queue of nodes with unsent changes, split into an urgent lane and a bulk lane."""

    def __init__(self) -> None:
        self._urgent = _Lane()
        self._bulk = _Lane()

    @property
    def has_large_deploy(self) -> bool:
        """Whether the bulk lane is under load, as when a large service is created or removed."""
        return self._bulk.is_loaded

    def add(self, node_id: str, *, is_urgent: bool = False) -> None:
        """Record that a node has a change. An urgent change also promotes its bulk changes."""
        lane = self._urgent if is_urgent or node_id in self._urgent.waiting else self._bulk
        count = self._bulk.waiting.pop(node_id, 0) if is_urgent else 0
        lane.add(node_id, count + 1)

    def remove(self, node_id: str) -> None:
        """Forget a node whose stream has ended."""
        self._urgent.waiting.pop(node_id, None)
        self._bulk.waiting.pop(node_id, None)

    def take(self, now_s: float, report_wait_s: float = 0.0) -> tuple[list[str], float]:
        """Return the nodes to serve now, and the seconds until the next call, or `inf`.

        report_wait_s: the current queueing delay of the nodes' status reports.
        """
        urgent, bulk = self._urgent, self._bulk
        is_congested = bulk.is_loaded and report_wait_s > _MAX_REPORT_WAIT_S
        urgent_ids, urgent_delay_s = urgent.take(
            now_s, URGENT_NODES_PER_S, is_paced=urgent.is_in_burst(now_s)
        )
        bulk_ids, bulk_delay_s = bulk.take(
            now_s,
            _CONGESTED_NODES_PER_S if is_congested else BULK_NODES_PER_S,
            is_paced=bulk.is_in_burst(now_s) or is_congested,
        )
        return urgent_ids + bulk_ids, min(urgent_delay_s, bulk_delay_s)


class _Lane:
    """A FIFO queue of nodes and their change counts, rate-limited by a token bucket."""

    def __init__(self) -> None:
        self.waiting: OrderedDict[str, int] = OrderedDict()
        self._has_new_changes = False
        self._last_change_s = self._refilled_s = -inf
        self._tokens: float = BURST_NODE_COUNT

    @property
    def is_loaded(self) -> bool:
        return len(self.waiting) > _HIGH_LOAD_NODE_COUNT

    def add(self, node_id: str, change_count: int) -> None:
        self.waiting[node_id] = self.waiting.get(node_id, 0) + change_count
        self._has_new_changes = True

    def is_in_burst(self, now_s: float) -> bool:
        """Return whether the lane is under load and changes are still arriving."""
        if self._has_new_changes:
            self._has_new_changes, self._last_change_s = False, now_s
        quiet_period_s = max(_MIN_QUIET_PERIOD_S, len(self.waiting) * _QUIET_PERIOD_PER_NODE_S)
        return self.is_loaded and now_s < self._last_change_s + quiet_period_s

    def take(self, now_s: float, nodes_per_s: int, *, is_paced: bool) -> tuple[list[str], float]:
        """Return the next batch of nodes, and the delay in seconds before the following batch."""
        refill = (now_s - self._refilled_s) * nodes_per_s
        self._tokens, self._refilled_s = min(self._tokens + refill, BURST_NODE_COUNT), now_s
        node_ids: list[str] = []
        change_count = 0
        while self.waiting:
            if is_paced and self._tokens < 1:
                return node_ids, _THROTTLE_DELAY_S
            if len(node_ids) == _MAX_BATCH_NODES or change_count >= _MAX_BATCH_CHANGES:
                return node_ids, 0.0
            node_id, count = self.waiting.popitem(last=False)
            node_ids.append(node_id)
            change_count += count
            self._tokens = max(self._tokens - 1, 0)
        return node_ids, inf
