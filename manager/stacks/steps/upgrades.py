"""Start and follow the major upgrades of a deploy's databases (manager/data/major_upgrades).

An upgrade writes its service's new spec when it installs the new data. The later step that has
this spec then finds nothing left to change.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.major_upgrades.core.start import build_operation
from manager.data.major_upgrades.core.switch import get_upgrade
from manager.data.operations.core.machine import find_conflict, start_operation
from manager.data.operations.core.tasks import assess_start
from manager.orchestrator.claims.core.consumers import State
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.service_progress import ServiceProgress, overlay_progress
from manager.stacks.steps.kind import StepKind
from manager.stacks.steps.services import write_step
from manager.stacks.write.removal import authorize_writes
from manager.state.core.transaction import Transaction
from manager.state.objects.major_upgrade import MajorUpgrade, UpgradePlan
from manager.state.objects.meta import derive_id
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchedService
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from manager.state.queries.stacks import find_latest
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.deploys.stacks import FailedTask, ServiceState, StackSpec
from skep.process.times import SECOND_NS


def find_upgrade(state: State, revision: StackRevision, service: str) -> VolumeOperation | None:
    """Return the operation by which a deploy upgrades a service, also after its end."""
    return state.unfiltered.volume_operations.get(_get_operation_id(revision, service))


def _get_operation_id(revision: StackRevision, service: str) -> str:
    key = f"{revision.id}/{revision.meta.created_ns}/upgrade/{service}"
    return derive_id(key)


def _list_plans(revision: StackRevision | None) -> list[UpgradePlan]:
    return revision.step.upgrades if revision and revision.step else []


def _has_work(state: State, stack: str) -> bool:
    revision = find_latest(state, stack)
    return revision is not None and any(
        _may_start(state, revision, plan) or _needs_watch(state, revision, plan)
        for plan in _list_plans(revision)
    )


def _do_work(tx: Transaction, stack: str) -> None:
    """Start each upgrade whose volumes are free, and watch each service that has been upgraded."""
    for plan in _list_plans(find_latest(tx, stack)):
        revision = find_latest(tx, stack)
        assert revision is not None
        if _may_start(tx, revision, plan):
            start_operation(tx, _build(tx, revision, plan))
        elif _needs_watch(tx, revision, plan):
            tx.stack_revisions.update(_with_watch(tx, revision, plan.service))


def _may_start(state: State, revision: StackRevision, plan: UpgradePlan) -> bool:
    service = state.services.find(name=plan.service)
    if service is None or find_upgrade(state, revision, plan.service):
        return False
    new = replace(service, spec=revision.snapshot.services[plan.service].spec)
    try:
        draft = build_operation(state, "", MajorUpgrade(plan=plan, old=service, new=new))
    except Conflict:
        return True  # and fail at once
    return find_conflict(state, draft) is None


def _build(tx: Transaction, revision: StackRevision, plan: UpgradePlan) -> VolumeOperation:
    """Return an upgrade's operation, which has failed already if it cannot start."""
    operation_id, old = (
        _get_operation_id(revision, plan.service),
        tx.services.find(name=plan.service),
    )
    assert old is not None
    try:
        new = _write_tentatively(tx, revision, old)
        upgrade = MajorUpgrade(
            plan=plan, old=old, new=new, author=revision.author, release=revision.number
        )
        return build_operation(tx, operation_id, upgrade)
    except Conflict as error:
        return VolumeOperation(
            id=operation_id,
            kind=VolumeOperationKind.RESTORE,
            phase=VolumeOperationPhase.FAILED,
            owner=revision.stack,
            message=error.message,
            upgrade=MajorUpgrade(plan=plan, old=old, new=old),
        )


def _write_tentatively(tx: Transaction, revision: StackRevision, service: Service) -> Service:
    """Return a service as its later step would admit and store it. Errors: Conflict."""
    name = service.spec.Name
    step, writes, spec = next(
        (step, step.writes, spec)
        for step in revision.next_steps
        if step.writes
        for spec in step.writes.Spec.Services
        if spec.Name == name
    )
    only = replace(writes, Spec=StackSpec(Name=revision.stack, Services=[spec]))
    with tx.savepoint():
        admit = partial(authorize_writes, tx, revision, is_undo=False)
        _, errors = write_step(tx, replace(revision, step=replace(step, writes=only)), admit)
        written = tx.services.require(service.id)
        tx.undo()
    if errors:
        raise Conflict("; ".join(errors))
    return written


def _needs_watch(state: State, revision: StackRevision, plan: UpgradePlan) -> bool:
    operation = find_upgrade(state, revision, plan.service)
    return (
        operation is not None
        and operation.phase is VolumeOperationPhase.COMPLETED
        and state.services.find(name=plan.service) is not None
        and all(watched.name != plan.service for watched in revision.watched)
    )


def _with_watch(tx: Transaction, revision: StackRevision, name: str) -> StackRevision:
    """Let the deploy judge an upgraded service like any other that it has written."""
    service, snapshot = tx.services.find(name=name), revision.snapshot
    assert service is not None
    saved = take_snapshot(tx, revision.stack).services[name]
    return replace(
        revision,
        watched=[*revision.watched, WatchedService(service.id, name, service.spec_version)],
        snapshot=replace(snapshot, services=snapshot.services | {name: saved}),
        next_steps=[
            replace(step, pending=[other for other in step.pending if other.name != name])
            for step in revision.next_steps
        ],
        progress_ns=tx.now_ns,
    )


def _assess(
    state: State, revision: StackRevision, services: list[ServiceProgress], _now_ns: int
) -> list[ServiceProgress]:
    """Show each upgrade as the state of its service, until the deploy watches that service."""
    watched = {service.name for service in revision.watched}
    work = [
        _assess_upgrade(state, revision, plan, service)
        for plan in _list_plans(revision)
        if plan.service not in watched and (service := state.services.find(name=plan.service))
    ]
    # The switch looks like another command's update. The upgrade notices a real one by itself.
    started = {p.name for p in work if find_upgrade(state, revision, p.name)}
    return overlay_progress([s for s in services if s.name not in started], work)


def _assess_upgrade(
    state: State, revision: StackRevision, plan: UpgradePlan, service: Service
) -> ServiceProgress:
    operation = find_upgrade(state, revision, plan.service)
    subject = f"the upgrade to version {plan.new_version}"
    progress = ServiceProgress(service.id, plan.service, ServiceState.STARTING, is_copying=True)
    if operation is None:
        return replace(progress, message=f"{subject} waits for its turn")
    if operation.phase is not VolumeOperationPhase.FAILED:
        subject = subject if get_upgrade(operation).is_rehearsed else f"the rehearsal of {subject}"
        return replace(progress, message=f"{subject}: {operation.message or 'starting'}")
    message = f"{subject} has failed: {operation.message}"
    return replace(progress, state=ServiceState.FAILED, message=message, is_copying=False)


def _assess_rollback(
    state: State, revision: StackRevision, services: list[ServiceProgress], now_ns: int
) -> list[ServiceProgress]:
    """Let a rollback wait for the end of each upgrade, and then for the old server."""
    work = []
    for name in revision.baseline.services:
        operation, service = find_upgrade(state, revision, name), state.services.find(name=name)
        if operation is None or service is None:
            continue
        progress = ServiceProgress(service.id, name, ServiceState.STARTING)
        if operation.is_active:
            message = f"waits for the end of the {operation.title}"
            work.append(replace(progress, message=message, is_copying=True))
        elif service.spec == get_upgrade(operation).old.spec and (
            reason := assess_start(state, operation, now_ns).reason
        ):
            ended_ns, wake_ns = operation.meta.updated_ns, now_ns + SECOND_NS
            work.append(replace(progress, message=reason, progress_ns=ended_ns, wake_ns=wake_ns))
    return overlay_progress(services, work)


def _cancel(tx: Transaction, revision: StackRevision) -> None:
    """Cancel the upgrades that still have the old data in place. The others go on to their end."""
    for operation in _iter_operations(tx, revision):
        if operation.is_active and not (operation.is_irreversible or operation.rollback_cause):
            tx.volume_operations.update(replace(operation, is_cancelled=True))


def _list_failures(state: State, revision: StackRevision) -> list[FailedTask]:
    return [
        FailedTask(
            Name=f"the {operation.title}",
            Node=get_node_name(state, operation.target_node_id),
            Log="\n".join(operation.output),
        )
        for operation in _iter_operations(state, revision)
        if operation.output
    ]


def _iter_operations(state: State, revision: StackRevision) -> Iterator[VolumeOperation]:
    return filter(None, (find_upgrade(state, revision, p.service) for p in _list_plans(revision)))


STEP: Final = StepKind(
    assess=_assess,
    assess_rollback=_assess_rollback,
    cancel=_cancel,
    has_work=_has_work,
    do_work=_do_work,
    list_failures=_list_failures,
)
