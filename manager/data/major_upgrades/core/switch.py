"""Change a database's service together with its volumes, in either direction."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.orchestrator.core.spec_versions import with_new_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.major_upgrade import MajorUpgrade
from manager.state.objects.restore import DumpLoad
from manager.state.objects.stack import WatchedService
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.releases import record_release
from manager.state.queries.revisions import record_revision
from skep.api.errors import Conflict
from skep.api.types.tasks import TaskState


def get_upgrade(operation: VolumeOperation) -> MajorUpgrade:
    """Return the parameters of an operation that is an upgrade."""
    assert operation.upgrade is not None
    return operation.upgrade


def get_load(operation: VolumeOperation) -> DumpLoad:
    """Return the load of an upgrade that goes forward."""
    assert operation.restore is not None
    return next(volume.load for volume in operation.restore.volumes if volume.load)


def check_unchanged(state: State, operation: VolumeOperation) -> None:
    """Give up if the switch would undo another change, such as a rollback. Errors: Conflict."""
    old = get_upgrade(operation).old
    service = state.services.get(old.id)
    if service is None or service.is_removed or service.spec != old.spec:
        raise Conflict(f"another command has changed {old.spec.Name}: deploy again")


def switch_service(tx: Transaction, operation: VolumeOperation) -> None:
    """Give the service the spec that fits the installed data. Its claims must be held."""
    upgrade = get_upgrade(operation)
    wanted = upgrade.old if operation.rollback_cause else upgrade.new
    service = tx.services.get(wanted.id)
    if service is None or service.is_removed or service.spec == wanted.spec:
        return
    # Without outdated tasks there is no update, which could roll the spec back without the data.
    for task in tx.tasks.by(service=service.id):
        if task.desired_state <= TaskState.RUNNING:
            apply_action(tx, SetDesiredState(task.id, TaskState.REMOVE))
    switched = replace(
        with_new_spec(service, wanted.spec, tx.now_ns),
        previous_spec=None,
        registry_auth=wanted.registry_auth,
        image_checks=wanted.image_checks,
        confinement=wanted.confinement,
    )
    record_revision(tx, service, tx.services.update(switched), upgrade.author)
    if not operation.rollback_cause:
        record_release(tx, upgrade.release, [WatchedService(service.id, service.spec.Name, 0)])


def may_have_served(state: State, operation: VolumeOperation) -> bool:
    """Return whether a task may have acknowledged a write to the new data.

    Clients can reach a server before it is healthy. But a group takes no write without a primary
    and a synced standby, and these are healthy.
    """
    tasks = state.tasks.by(service=get_upgrade(operation).old.id)
    new = [task for task in tasks if task.meta.created_ns >= operation.stopped_ns]
    if operation.group is not None:
        return any(task.running_ns for task in new)
    return any(TaskState.STARTING <= task.status.State != TaskState.REJECTED for task in new)
