"""Let a new database finish its first start before a rollback, and name an interrupted one."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.first_starts import describe_interruption, iter_unfinished
from manager.orchestrator.claims.core.mounts import list_data_mounts
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import FirstStart
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import list_services
from skep.api.labels.guards import list_ports
from skep.api.types.deploys.hazards import HazardKind
from skep.process.times import MINUTE_NS

_GRACE_NS: Final = 2 * MINUTE_NS


def list_spared_services(state: State, revision: StackRevision, now_ns: int) -> list[Service]:
    """Return the new databases that a rollback does not remove yet, since they are initializing."""
    grace_ns = min(_GRACE_NS, revision.deadline_ns // 2)
    ids = {
        task.service_id
        for _, start, task in iter_unfinished(state)
        if task is not None and now_ns < start.started_ns + grace_ns
    }
    services = (state.services.get(id_) for id_ in revision.created_ids if id_ in ids)
    # A restored service may need its port back.
    needed_ports = {
        p.PublishedPort
        for saved in revision.baseline.services.values()
        for p in list_ports(saved.spec)
    }
    return [
        service
        for service in filter(None, services)
        if not service.is_removed
        and needed_ports.isdisjoint(port.PublishedPort for port in list_ports(service.spec))
    ]


def list_interruptions(state: State, revision: StackRevision) -> list[str]:
    """Describe the first starts that were interrupted during a deploy."""
    return [
        describe_interruption(start)
        for claim, start, task in iter_unfinished(state)
        if task is None and claim.owner == revision.stack
        if start.started_ns >= revision.meta.created_ns
    ]


def iter_first_start_hazards(state: State, stack: str) -> Iterator[Remark]:
    """Yield a hazard for each half-initialized database that a stack mounts."""
    return (_build_hazard(start, stack) for start in _iter_mounted_interruptions(state, stack))


def list_hazard_task_ids(state: State, stack: str) -> set[str]:
    """Return the ids of the tasks that have caused a stack's hazards."""
    return {start.task_id for start in _iter_mounted_interruptions(state, stack)}


def _iter_mounted_interruptions(state: State, stack: str) -> Iterator[FirstStart]:
    for claim, start, task in iter_unfinished(state):
        if (
            task is None
            and claim.owner == stack
            and any(
                mount.source == start.source
                for service in list_services(state, stack)
                for mount in list_data_mounts(service.spec, claim.slot or 1)
            )
        ):
            yield start


def forget_interruptions(tx: Transaction, task_ids: Collection[str]) -> None:
    """Clear the interrupted first starts whose hazards a deploy has passed."""
    for claim, start, _ in [*iter_unfinished(tx)]:
        if start.task_id in task_ids:
            tx.claims.update(replace(claim, first_start=None))


def _build_hazard(start: FirstStart, stack: str) -> Remark:
    is_folder = start.source.startswith("/")
    reset = "empty the folder" if is_folder else f"run `skep volume rm {start.source}`"
    hazard = Remark.hazard(
        HazardKind.DATA,
        f"service {start.service_name}",
        describe_interruption(start),
        f"if it holds no data that you need, {reset} while no service mounts it",
    )
    # Most crashes come before the first write, as with a missing password.
    return hazard if start.has_crashed else hazard.as_blocking(start.task_id, stack=stack)
