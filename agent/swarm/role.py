"""Promotion and demotion: run the local manager while the certificate has the manager role."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace

import structlog

from agent.swarm.ports.certificates import Certificates
from agent.swarm.ports.manager import ManagerArguments, ManagerReady
from agent.swarm.ports.node_file import NodeFile
from agent.swarm.supervisor import Supervisor
from skep.api.types.nodes import NodeRole
from skep.process.tasks import race

log = structlog.get_logger(__name__)

StartupFuture = asyncio.Future[ManagerReady]


class RoleReconciler:
    """Starts and stops the local manager as the node's role changes.

    `join_addresses` returns the addresses of the other managers, in order of preference.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        certificates: Certificates,
        file: NodeFile,
        join_addresses: Callable[[], Sequence[str]],
    ) -> None:
        self._supervisor = supervisor
        self._certificates = certificates
        self._file = file
        self._join_addresses = join_addresses

    async def run(
        self, arguments: ManagerArguments, first_ready: StartupFuture | None = None
    ) -> None:
        """Follow the certificate's role until cancelled.

        If `first_ready` is given, a manager is started immediately, and the future receives its
        startup result. If that startup fails, this call raises the error.
        """
        resume_arguments = replace(arguments, init=b"", join=(), force_new_cluster=False)
        if first_ready is not None:
            await self._run_as_manager(arguments, first_ready)
        elif self._certificates.role is NodeRole.MANAGER:
            # It needs the others only before its join. The only manager must not start a new log.
            join = tuple(other for other in self._join_addresses() if other != arguments.advertise)
            await self._run_as_manager(replace(resume_arguments, join=join))
        while True:
            # Delete the manager's state even if the node was promoted again while its manager was
            # stopping: the cluster has removed that Raft member, and would reject its log.
            await self._run_as_worker()
            await self._run_as_manager(
                replace(resume_arguments, join=tuple(self._join_addresses()))
            )

    async def _run_as_manager(
        self, arguments: ManagerArguments, first_ready: StartupFuture | None = None
    ) -> None:
        async with race(
            self._supervisor.run(arguments, first_ready), self._wait_for_role(NodeRole.WORKER)
        ) as (running, _):
            if running.done():
                running.result()  # a failure is no demotion, which would delete the Raft log
        if first_ready is not None:
            # The supervisor ended by itself because the first manager failed.
            first_ready.result()

    async def _run_as_worker(self) -> None:
        """Delete the manager's files, and wait for a promotion.

        The manager's keys are deleted last, because the node's own key is encrypted with them.
        """
        if await self._file.has_manager():
            log.info("manager.demoted")
        await self._certificates.decrypt_key(self._file.clear_manager)
        await self._wait_for_role(NodeRole.MANAGER)
        log.info("manager.promoted")

    async def _wait_for_role(self, role: NodeRole) -> None:
        while self._certificates.role is not role:
            await self._certificates.changed()
