"""Decide when each node gets its changed assignments: at once, or under load in larger messages.

A message and the reports that answer it cost far more than a task in them. So while many nodes wait
and changes keep arriving, nodes are served at a limited rate, and their changes accumulate.
"""

from __future__ import annotations

from collections import OrderedDict
from itertools import islice
from math import inf
from typing import Final

from api.types.tasks import TaskState
from manager.core.objects.task import Task

NODES_PER_S: Final = 300
"""The rate under load. It applies after a burst of one second's worth."""

# The manager is under load when more nodes than this wait.
_HIGH_LOAD_NODE_COUNT = 32
# Under load, a node's changes accumulate for at least this long after its last message.
_MIN_INTERVAL_S = 0.3
_CHANGES_END_AFTER_S = 0.2
_MIN_NODES_PER_PACED_TURN = 8
_MAX_NODES_PER_TURN = 16
_MAX_URGENT_SLOT = 100


def is_urgent(old: Task | None, task: Task) -> bool:
    """Return False for the bulk of a large service's creation or removal, and else True."""
    if 0 < task.slot <= _MAX_URGENT_SLOT:
        return True
    if old is task or task.desired_state is TaskState.REMOVE:
        return False
    is_first_message = old is None or old.status.State < TaskState.ASSIGNED
    return not is_first_message or task.desired_state is TaskState.READY


class NodeQueue:
    """The nodes that wait for changes, oldest first. Urgent nodes get up to half of each turn."""

    def __init__(self) -> None:
        self._waiting: OrderedDict[str, None] = OrderedDict()
        self._urgent: OrderedDict[str, None] = OrderedDict()
        self._served_s: dict[str, float] = {}
        self._has_new_changes = False
        self._changed_s = -inf
        # The time up to which the served nodes have used the rate.
        self._used_until_s = -inf

    def add(self, node_id: str, *, is_urgent: bool = False) -> None:
        """Record that a node has a change."""
        self._waiting[node_id] = None
        if is_urgent:
            self._urgent[node_id] = None
        self._has_new_changes = True

    def remove(self, node_id: str) -> None:
        """Forget a node whose stream has ended."""
        self._waiting.pop(node_id, None)
        self._urgent.pop(node_id, None)
        self._served_s.pop(node_id, None)

    def take(self, now_s: float) -> tuple[list[str], float]:
        """Return the nodes to serve now, and the seconds until the next call, or `inf`."""
        if self._has_new_changes:
            self._has_new_changes, self._changed_s = False, now_s
        is_loaded = len(self._waiting) > _HIGH_LOAD_NODE_COUNT
        self._used_until_s = max(self._used_until_s, now_s - 1)
        count = _MAX_NODES_PER_TURN
        if is_loaded and now_s < self._changed_s + _CHANGES_END_AFTER_S:
            count = min(int((now_s - self._used_until_s) * NODES_PER_S), count)
            if count < _MIN_NODES_PER_PACED_TURN:
                return [], (_MIN_NODES_PER_PACED_TURN - count) / NODES_PER_S
        node_ids = list(islice(self._urgent, count // 2))
        for node_id in node_ids:
            self._serve(node_id, now_s)
        for node_id in list(islice(self._waiting, count - len(node_ids))):
            wait_s = self._served_s.get(node_id, -inf) + _MIN_INTERVAL_S - now_s
            if is_loaded and wait_s > 0:
                return node_ids, 0.0 if self._urgent else wait_s
            self._serve(node_id, now_s)
            node_ids.append(node_id)
        return node_ids, 0.0 if self._waiting else inf

    def _serve(self, node_id: str, now_s: float) -> None:
        self.remove(node_id)
        self._served_s[node_id] = now_s
        self._used_until_s = min(self._used_until_s + 1 / NODES_PER_S, now_s)
