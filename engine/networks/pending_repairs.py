"""Track failed updates to the sandboxes of running containers, to retry and report them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from engine.networks.ports.network import RepairResult
from engine.networks.record import SandboxRecord
from engine.networks.store import NetworkStore
from skep.api.errors import SkepError

SandboxRepair = Callable[[SandboxRecord], Awaitable[None]]


class _PendingRepair(NamedTuple):
    container_id: str
    reason: str
    repair: SandboxRepair


class PendingRepairs:
    """Pending repairs, keyed by name. The `on_added` callback should schedule a call to `retry`."""

    def __init__(self) -> None:
        self.on_added: Callable[[], None] = lambda: None
        self._pending: dict[str, _PendingRepair] = {}
        self._is_retrying = False

    def add(self, sandbox: SandboxRecord, part: str, reason: str, repair: SandboxRepair) -> None:
        """Record that a part of a sandbox, such as "the resolver", could not be set up.

        repair:  takes the latest sandbox record; on failure, it must raise SkepError or call `add`.
        """
        name = f"{part} of container {sandbox.container_name}"
        self._pending[name] = _PendingRepair(sandbox.container_id, reason, repair)
        if not self._is_retrying:
            self.on_added()

    def forget(self, container_id: str) -> None:
        """Drop a closing sandbox's pending repairs; the next sandbox is set up from scratch."""
        self._pending = {
            name: pending
            for name, pending in self._pending.items()
            if pending.container_id != container_id
        }

    async def retry(self, store: NetworkStore) -> RepairResult:
        """Retry each pending repair once, dropping repairs for stopped containers."""
        restored, self._is_retrying = [], True
        try:
            for name in [*self._pending]:
                if (pending := self._pending.pop(name, None)) is None:
                    continue  # the container stopped while an earlier repair was running
                try:
                    if await _repair(store, pending) and name not in self._pending:
                        restored.append(name)
                except SkepError as error:
                    if store.sandbox(pending.container_id) is not None:
                        self._pending[name] = pending._replace(reason=error.message)
        finally:
            self._is_retrying = False
        return RepairResult(
            restored, {name: pending.reason for name, pending in self._pending.items()}
        )


async def _repair(store: NetworkStore, pending: _PendingRepair) -> bool:
    async with store.lock(pending.container_id):
        sandbox = store.sandbox(pending.container_id)
        if sandbox is None or sandbox.has_exited:
            return False
        await pending.repair(sandbox)
        return True
