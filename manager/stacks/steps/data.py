"""Start and follow the data copies of a deploy, and end those that no deploy waits for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.machine import find_conflict, start_operation
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.data_copies import is_mounted
from manager.stacks.core.hotfix import find_in_progress
from manager.stacks.core.service_progress import ServiceProgress, overlay_progress
from manager.stacks.steps.kind import StepKind
from manager.stacks.write.data_copies import drop_unfilled_claim, list_active_copies
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, source_claim_id
from manager.state.objects.restore import Restore
from manager.state.objects.stack import DeployCopy, StackRevision
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_copies import list_unready_claims, map_awaited_copies
from manager.state.queries.node_status import get_node_name
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.deploys.stacks import FailedTask, ServiceState


def _has_work(state: State, stack: str) -> bool:
    """Return whether `_update_copies` would change anything."""
    return any(
        (_list_abandoned(state, stack), _list_startable(state, stack), _list_unused(state, stack))
    )


def _update_copies(tx: Transaction, stack: str) -> None:
    """Cancel the copies of an ended deploy, drop their claims, and start the current step's."""
    for operation in _list_abandoned(tx, stack):
        tx.volume_operations.update(replace(operation, is_cancelled=True))
    for claim in _list_unused(tx, stack):
        drop_unfilled_claim(tx, claim)
    for operation in _list_startable(tx, stack):
        start_operation(tx, operation)


def _assess(
    state: State, revision: StackRevision, services: list[ServiceProgress], _now_ns: int
) -> list[ServiceProgress]:
    """Show each unfinished copy of the current step as the state of one of its services."""
    if revision.step is None or not revision.step.copies:
        return services
    work = []
    for name, service_state, message in _iter_progress(state, revision.stack):
        service = state.services.find(name=name)
        id_ = service.id if service else ""
        work.append(ServiceProgress(id_, name, service_state, message, is_copying=True))
    return overlay_progress(services, work)


def _list_failed_copies(state: State, revision: StackRevision) -> list[FailedTask]:
    """Return the output of each dump or load that has failed a copy of the current step."""
    operations = map(state.volume_operations.get, map_awaited_copies(state, revision.stack))
    return [
        FailedTask(
            Name=f"the {operation.title}",
            Node=get_node_name(state, operation.target_node_id),
            Log="\n".join(operation.output),
        )
        for operation in operations
        if operation and operation.output
    ]


def _iter_progress(state: State, stack: str) -> Iterator[tuple[str, ServiceState, str]]:
    for operation_id, copy in map_awaited_copies(state, stack).items():
        operation = state.unfiltered.volume_operations.get(operation_id)
        subject = f"the copy from {copy.origin.stack}"
        is_failed = operation and operation.phase is VolumeOperationPhase.FAILED
        claims = _list_claims(state, stack, copy)
        if operation and is_failed:
            yield copy.service, ServiceState.FAILED, f"{subject} has failed: {operation.message}"
        elif len(claims) < len(copy.volumes):
            yield copy.service, ServiceState.FAILED, f"another command has removed {subject}"
        elif any(claim.is_unfilled for claim in claims):
            detail = f": {operation.message}" if operation and operation.message else " starts"
            yield copy.service, ServiceState.STARTING, subject + detail


def _list_claims(state: State, stack: str, copy: DeployCopy) -> list[Claim]:
    claims = (state.unfiltered.claims.get(source_claim_id(stack, v.name)) for v in copy.volumes)
    return [claim for claim in claims if claim and claim.data_copy]


def _list_abandoned(state: State, stack: str) -> list[VolumeOperation]:
    return [
        operation
        for operation in list_active_copies(state, stack)
        if not (operation.is_cancelled or operation.is_irreversible)
        if operation.id not in map_awaited_copies(state, stack)
    ]


def _list_unused(state: State, stack: str) -> list[Claim]:
    """Return the unfilled claims that keep no service from starting on an empty volume."""
    claims = [claim for claim in list_unready_claims(state, stack) if claim.is_unfilled]
    if not claims or find_in_progress(state, stack) or list_active_copies(state, stack):
        return []
    return [claim for claim in claims if not is_mounted(state, claim)]


def _list_startable(state: State, stack: str) -> list[VolumeOperation]:
    """Return the current step's operations. They start together, since files wait for dumps."""
    operations = [
        _build_operation(state, stack, operation_id, copy)
        for operation_id, copy in map_awaited_copies(state, stack).items()
        if operation_id not in state.volume_operations
        if any(claim.is_unfilled for claim in _list_claims(state, stack, copy))
    ]
    return [] if any(find_conflict(state, operation) for operation in operations) else operations


def _build_operation(state: State, stack: str, id_: str, copy: DeployCopy) -> VolumeOperation:
    loader = state.services.find(name=copy.service)
    volumes = [
        replace(v, load=replace(v.load, service_id=loader.id)) if v.load and loader else v
        for v in copy.volumes
    ]
    return VolumeOperation(
        id=id_,
        kind=VolumeOperationKind.COPY,
        owner=stack,
        volumes=[volume.name for volume in volumes],
        target_node_id=copy.node_id,
        is_for_deploy=True,
        restore=Restore(volumes=volumes),
        origin=copy.origin,
    )


STEP: Final = StepKind(
    assess=_assess, has_work=_has_work, do_work=_update_copies, list_failures=_list_failed_copies
)
