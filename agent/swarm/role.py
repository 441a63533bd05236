"""Run the local manager for as long as the node's certificate has the manager's role."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace

import structlog

from agent.ports.certificates import Certificates
from agent.ports.manager_process import ManagerArguments, ManagerReady
from agent.ports.node_file import NodeFile
from agent.swarm.supervisor import Supervisor
from api.types.nodes import NodeRole
from process.tasks import race

log = structlog.get_logger(__name__)

Word = asyncio.Future[ManagerReady]


class Role:
    """Runs the manager when needed; `others` returns managers to join, the best first."""

    def __init__(
        self,
        supervisor: Supervisor,
        certificates: Certificates,
        file: NodeFile,
        others: Callable[[], Sequence[str]],
    ) -> None:
        self._supervisor = supervisor
        self._certificates = certificates
        self._file = file
        self._others = others

    async def follow(self, arguments: ManagerArguments, word: Word | None = None) -> None:
        """Follow the certificate until cancelled.

        If a caller waits for the first manager's `word`, the manager starts at once, and its
        failure ends this call.
        """
        plain = replace(arguments, init=b"", join=(), force_new_cluster=False)
        if word is not None:
            await self._be_manager(arguments, word)
        elif self._certificates.role is NodeRole.MANAGER:
            has_log = await self._file.has_manager()
            await self._be_manager(plain if has_log else replace(plain, join=tuple(self._others())))
        while True:
            # Do this even if the node was promoted again while its manager stopped: the cluster has
            # removed that member, and accepts none with its log.
            await self._be_worker()
            await self._be_manager(replace(plain, join=tuple(self._others())))

    async def _be_manager(self, arguments: ManagerArguments, word: Word | None = None) -> None:
        async with race(self._supervisor.run(arguments, word), self._until(NodeRole.WORKER)):
            pass
        if word is not None:
            # The supervisor ended by itself because the first manager failed.
            word.result()

    async def _be_worker(self) -> None:
        """Delete the manager's files. Its keys go last: the node's own key depends on them."""
        if await self._file.has_manager():
            log.info("manager.demoted")
        await self._certificates.release(self._file.clear_manager)
        await self._until(NodeRole.MANAGER)
        log.info("manager.promoted")

    async def _until(self, role: NodeRole) -> None:
        while self._certificates.role is not role:
            await self._certificates.changed()
