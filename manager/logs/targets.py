"""Resolve a request for log lines to its tasks and kept logs.

A name that the managers do not know may still have kept logs, so the nodes are asked before the
request fails with 404.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from manager.logs.core.kept import list_log_nodes, narrow_selector
from manager.logs.core.selection import LogSelector
from manager.logs.kept import require_kept_logs
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.queries.stacks import NoSuchStack, list_services
from manager.state.refs import resolve_service
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import NotFound
from skep.api.types.monitoring.kept_logs import KeptLogSelector, KeptLogSummary, matches_task_ref
from skep.process.printable import sanitize_line


@dataclass(frozen=True, slots=True)
class TargetResolver:
    """Resolves one request. `permitted` is None if the request excludes kept logs."""

    view: View
    open_stream: OpenStream
    permitted: KeptLogSelector | None

    async def select_stack(self, stack: str, names: Sequence[str], task: str) -> LogSelector:
        """Select a stack's named services, by default all of them. Errors: NotFound."""
        ids = {service.spec.Name: service.id for service in list_services(self.view, stack)}
        if not ids:
            await self._require(self._narrow(stack), NoSuchStack(stack).message)
        selected = set() if names else set(ids.values())
        for name in dict.fromkeys(names):
            if service_id := ids.get(f"{stack}_{name}") or ids.get(name):
                selected.add(service_id)
                continue
            others = f"; it has {', '.join(ids)}" if ids else ""
            message = f"stack {stack} has no service {name}{others}"
            await self._require(self._narrow(stack, [name]), message)
        return await self._select(selected, self._narrow(stack, names), task, f"stack {stack}")

    async def select_service(self, ref: str, task: str) -> LogSelector:
        """Select a service, and its owner's earlier services of the same name.

        Errors:  NotFound, AmbiguousRef.
        """
        service = resolve_service(self.view.services, ref)
        kept = self.permitted and replace(
            self.permitted,
            service_ids=frozenset({service.id}),
            services=frozenset({service.spec.Name}),
            owner=get_owner(service),
        )
        return await self._select({service.id}, kept, task, f"service {service.spec.Name}")

    async def select_forgotten(self, ref: str, task: str) -> tuple[LogSelector, KeptLogSummary]:
        """Select a service or else a task that only the nodes know. Errors: NotFound."""
        message = f"no such task or service: {sanitize_line(ref)}"
        try:
            kept = self._narrow("", [ref], task)
            return LogSelector(kept=kept), await self._require(kept, message)
        except NotFound:
            if task:
                raise
        kept = self._narrow("", (), ref)
        return LogSelector(kept=kept), await self._require(kept, message)

    async def _select(
        self, service_ids: Collection[str], kept: KeptLogSelector | None, task: str, subject: str
    ) -> LogSelector:
        if not task:
            return LogSelector(frozenset(service_ids), kept=kept)
        kept = kept and replace(kept, task=task)
        known = [
            candidate
            for service_id in service_ids
            for candidate in self.view.tasks.by(service=service_id)
            if matches_task_ref(candidate.id, task)
        ]
        if not known:
            await self._require(kept, f"{subject} has no task with the id {task[:64]}")
        return LogSelector(
            task_ids=frozenset(candidate.id for candidate in known),
            kept=kept,
            kept_node_ids=frozenset(candidate.node_id for candidate in known),
        )

    def _narrow(
        self, stack: str, names: Collection[str] = (), task: str = ""
    ) -> KeptLogSelector | None:
        return self.permitted and narrow_selector(self.view, self.permitted, stack, names, task)

    async def _require(self, kept: KeptLogSelector | None, message: str) -> KeptLogSummary:
        if kept is None:
            raise NotFound(message)
        return await require_kept_logs(self.open_stream, list_log_nodes(self.view), kept, message)
