"""The leader's loop that runs the commands of requested switchovers."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from manager.data.operations.steps import StepFailed, run_step
from manager.dispatcher.core.member_names import get_container_id
from manager.loops.controller import wait_for_object
from manager.orchestrator.groups.core.group import Group, is_ready, read_group
from manager.orchestrator.groups.core.switchovers import find_open_switchover
from manager.state.core.tables import SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.group import Switchover
from manager.state.objects.service import Service
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import Unavailable
from skep.api.types.data.volume_steps import RunSwitchover, StepDone
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S: Final = 1.0


class SwitchoverLoop:
    """Runs one command at a time for each group, and stores its end."""

    def __init__(self, store: ReplicatedStore, clock: Clock, open_stream: OpenStream) -> None:
        self._store = store
        self._clock = clock
        self._open_stream = open_stream
        self._busy_ids: set[str] = set()

    async def run(self) -> None:
        """Run commands until cancelled."""
        self._busy_ids.clear()
        async with asyncio.TaskGroup() as tasks:
            while True:
                await wait_for_object(self._store, SERVICES, self._is_due)
                for service in filter(self._is_due, self._store.view().services):
                    self._busy_ids.add(service.id)
                    tasks.create_task(self._serve(service.id), name="switchover")

    def _is_due(self, service: Service) -> bool:
        return _find_request(service) is not None and service.id not in self._busy_ids

    async def _serve(self, service_id: str) -> None:
        while _find_request(self._store.view().services.get(service_id)):
            try:
                await self._attempt(service_id)
            except Unavailable as error:
                log.info("switchover.delayed", service_id=service_id, error=error.message)
            await self._clock.sleep(_RETRY_S)
        self._busy_ids.remove(service_id)

    async def _attempt(self, service_id: str) -> None:
        await self._store.read_current()  # a deposed leader must not move the role
        view = self._store.view()
        service = view.services.get(service_id)
        if service is None or (request := _find_request(service)) is None:
            return
        group = read_group(view, service, self._store.now_ns())
        if find_open_switchover(group) and not _awaits_report(group, request):
            error = await self._run_command(group, request)
            await self._store.update(partial(_record_end, service_id, request, error))

    async def _run_command(self, group: Group, request: Switchover) -> str:
        """Run the command if the roles still call for it; return its error, or ""."""
        name, slot, primary = group.service.spec.Name, request.candidate_slot, group.primary
        if primary is None or not any(m.slot == slot and is_ready(m) for m in group.members):
            return ""  # an earlier leader's command may be taking effect
        step = RunSwitchover(
            OperationID=group.service.id,
            ContainerID=get_container_id(primary.task),
            Command=group.record.command,
            Candidate=f"{name}-{slot}",
            CandidateSlot=slot,
        )
        log.info("switchover.started", service=name, slot=primary.slot, candidate_slot=slot)
        node = group.nodes[primary.task.node_id]
        try:
            await run_step(self._open_stream, node, step, StepDone)
        except StepFailed as error:
            log.warning("switchover.failed", service=name, error=error.message, output=error.output)
            return error.message
        return ""


def _find_request(service: Service | None) -> Switchover | None:
    """Return the switchover whose command has not ended."""
    if service is None or service.is_removed or service.group is None:
        return None
    switchover = service.group.switchover
    return None if switchover is None or switchover.ended_ns else switchover


def _awaits_report(group: Group, request: Switchover) -> bool:
    return any(
        group.may_serve_unseen(member)
        for member in group.members
        if member.task.id == request.task_id or member.slot == request.candidate_slot
    )


def _record_end(service_id: str, request: Switchover, error: str, tx: Transaction) -> None:
    service = tx.services.get(service_id)
    if service is not None and service.group is not None and service.group.switchover == request:
        ended = replace(request, ended_ns=tx.now_ns, error=error or request.error)
        tx.services.update(replace(service, group=replace(service.group, switchover=ended)))
