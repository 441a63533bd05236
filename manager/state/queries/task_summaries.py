"""Cache values derived from a service's tasks, such as counts, until their inputs change."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any, Final, TypeVar

from manager.state.core.memos import Memo
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_up

T = TypeVar("T")

_MIN_TASKS: Final = 20  # smaller services are not cached, which avoids scanning all nodes


class TaskSummaries:
    """A cache of named values that depend only on a service, its tasks, and which nodes are up.

    Create one instance per request. The values are kept in the store, and reused by later requests.
    """

    def __init__(self, view: View) -> None:
        self._view = view

    def get(self, name: str, service: Service) -> Any:
        """Return a cached value that is still valid, or None."""
        inputs, value = self._get_memo(service).get(name, (None, None))
        return value if inputs is not None and inputs == self._get_inputs(service) else None

    def put(self, name: str, service: Service, value: object) -> None:
        """Cache a value that was computed from this view."""
        if self._is_large(service):
            self._get_memo(service)[name] = self._get_inputs(service), value

    def compute(self, name: str, service: Service, summarize: Callable[[View, Service], T]) -> T:
        """Return a cached value, or else compute and cache it."""
        value: T | None = self.get(name, service)
        if value is None:
            value = summarize(self._view, service)
            self.put(name, service, value)
        return value

    def _is_large(self, service: Service) -> bool:
        return self._view.tasks.count(service=service.id) >= _MIN_TASKS

    def _get_memo(self, service: Service) -> Memo:
        return self._view.get_memo(TASKS, service.id) if self._is_large(service) else {}

    def _get_inputs(self, service: Service) -> tuple[int, int]:
        return service.meta.version_index, self._up_nodes_hash

    @cached_property
    def _up_nodes_hash(self) -> int:
        """A hash of the nodes that are up; it avoids storing their ids with each cached value."""
        return hash(frozenset(node.id for node in self._view.nodes.scan() if is_up(node)))
