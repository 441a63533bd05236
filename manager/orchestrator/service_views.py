"""Build the orchestrators' view of a service from the store."""

from __future__ import annotations

from collections.abc import Mapping

from manager.orchestrator.claims.core.consumers import has_claims, list_task_claims
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.placement import pin_to_claim
from manager.orchestrator.claims.core.same_node import is_member, list_member_claims, list_members
from manager.orchestrator.core.anchors import find_anchors
from manager.orchestrator.core.blocked_update import explain_blocked_update
from manager.orchestrator.core.database_passwords import is_locked_out
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.draft import slot_order
from manager.orchestrator.core.exclusive_jobs import describe_earlier_attempt, is_exclusive_job
from manager.orchestrator.core.failed_rotations import find_working_versions
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.orchestrator.core.kept_versions import explain_kept_version
from manager.orchestrator.core.omitted_slots import OmittedSlots
from manager.orchestrator.core.overlap import starts_first_by_default, with_safe_order
from manager.orchestrator.core.readiness import choose_check
from manager.orchestrator.core.rollout_order import find_rollout_limit
from manager.orchestrator.core.slots import is_global
from manager.orchestrator.core.stand_ins import allows_stand_ins
from manager.orchestrator.core.started_releases import find_unrecorded_release
from manager.orchestrator.core.view import ServiceView
from manager.orchestrator.drain.core.clients import waits_for_clients
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.orchestrator.groups.core.group import read_group
from manager.orchestrator.groups.core.scaling import explain_dissolution_wait
from manager.scheduler.core.scopes import restrict_nodes
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.replication import has_group, is_group_task
from manager.state.queries.rollouts import active_rollout, is_latest_update, stable_service
from manager.state.queries.scopes import find_scope
from manager.state.queries.stacks import has_stack_default, keeps_old_behavior
from manager.state.queries.task_state import is_refused_by_scheduler, keeps_running
from manager.state.queries.volume_operations import list_claim_operations
from skep.api.behavior_changes.v0_3 import DRAIN_ORDER
from skep.api.behavior_changes.v0_4 import LAST_TASKS_IN_DRAINS, SAFE_UPDATES, UNSCHEDULABLE_UPDATES
from skep.api.behavior_changes.v0_5 import STAND_INS
from skep.api.behavior_changes.v0_6 import FIRST_TRIES, MONITORED_DELAYS
from skep.api.labels.table.services import DEPENDS_ON, REBALANCE
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase

DEFAULT_HISTORY_LIMIT = 5
"""The default of `--task-history-limit`: terminated tasks kept for each replica."""


def build_service_view(
    view: View, service_id: str, nodes: Mapping[str, Node], omitted: OmittedSlots | None = None
) -> ServiceView:
    """Return a service with its tasks, its rollout and the cluster's defaults.

    omitted: the slots whose tasks are left out.
    """
    cluster = next(iter(view.clusters), None)
    service = with_safe_order(view, get_service(view, service_id))
    rollout = None if service.is_removed else active_rollout(view, service_id)
    if omitted is None:
        tasks = view.tasks.by(service=service_id)
    else:
        tasks = [
            task for key in sorted(omitted.included, key=slot_order) for task in omitted.load(key)
        ]
    may_be_blocked = service.update_status is not None and any(map(is_refused_by_scheduler, tasks))
    is_rebalanced = rollout is None and should_rebalance(view, service)
    if (is_rebalanced or is_global(service)) and find_scope(view, service) is not None:
        # The orchestrator, and not the scheduler, chooses the nodes of these tasks.
        nodes = {node.id: node for node in restrict_nodes(view, service, nodes.values())}
    has_dependencies = DEPENDS_ON.is_set(service.spec.Labels) and not service.is_removed
    wait = find_wait(view, service)
    held_versions = wait.held_versions
    if earlier_attempt := describe_earlier_attempt(view, service):
        held_versions = frozenset(task.spec_version for task in tasks)
    dissolution = service.group and explain_dissolution_wait(read_group(view, service, 0))
    if dissolution:
        held_versions = frozenset(task.spec_version for task in tasks if not is_group_task(task))
    uses_new_defaults = has_stack_default(view, service.spec, SAFE_UPDATES)
    uses_safe_updates = uses_new_defaults or is_rolling_back_immediately(service)
    ports = service.spec.EndpointSpec.Ports if service.spec.EndpointSpec else ()
    stable = find_stable_service(view, service)
    check = choose_check(view, service, has_rollout=rollout is not None)
    previous = service.previous_spec
    return ServiceView(
        service=service,
        tasks=tasks,
        nodes=nodes,
        log_driver=cluster.spec.TaskDefaults.LogDriver if cluster is not None else None,
        history_limit=get_history_limit(view),
        should_rebalance=is_rebalanced,
        unmet_dependencies=earlier_attempt or wait.reason or dissolution or "",
        waits_for_down_node=wait.is_for_node,
        waits_for_data=wait.is_for_data,
        waits_for_update=bool(wait.awaited_id),
        held_versions=held_versions,
        is_locked_out=stable is not None and _has_locked_out_task(view, service, tasks),
        started_release=find_unrecorded_release(view, service) if has_dependencies else "",
        rollout=rollout,
        stable=stable,
        aborted_ns=get_abort_time_ns(view, service),
        blocked_update=explain_blocked_update(view, service) if may_be_blocked else "",
        may_store_reloads=view.schema >= FIELDS[Task]["reload"],
        may_store_crashes=view.schema >= FIELDS[Task]["crashes"],
        drains_stop_first=is_change_disabled(view, DRAIN_ORDER),
        may_hand_over=view.schema >= FIELDS[Task]["replaced_task_id"],
        stops_without_node=not uses_safe_updates
        and is_change_disabled(view, UNSCHEDULABLE_UPDATES),
        drains_last_task=is_change_disabled(view, LAST_TASKS_IN_DRAINS),
        monitors_delay=not is_change_disabled(view, MONITORED_DELAYS),
        has_new_defaults=uses_new_defaults,
        defaults_to_start_first=uses_safe_updates and starts_first_by_default(view, service),
        waits_for_ports=uses_safe_updates and any(port.Protocol in ("", "tcp") for port in ports),
        readiness_check=check,
        guards_stop_first=check is not None
        and not keeps_old_behavior(view, service.spec, FIRST_TRIES),
        working_versions=find_working_versions(view, service, stable, tasks),
        kept_version=explain_kept_version(view, service, previous) if previous else "",
        pinned_task_ids=frozenset(task.id for task in tasks if _waits_for_data(view, task)),
        needed_task_ids=frozenset(
            t.id
            for t in tasks
            if is_moving_tasks(nodes.get(t.node_id)) and waits_for_clients(view, t)
        ),
        has_claims=has_claims(view, service) or _follows_claims(view, service),
        anchored_task_ids=frozenset(find_anchors(view, tasks)),
        allows_stand_ins=not is_change_disabled(view, STAND_INS)
        and all(allows_stand_ins(version.spec) for version in (service, stable) if version),
        is_exclusive_job=is_exclusive_job(view, service),
        waits_for_attempt=bool(earlier_attempt),
        waits_for_rollout=rollout is not None
        and rollout.is_global
        and rollout.state is RolloutState.STARTING
        and any(find_rollout_limit(view, service, rollout)),
        moving_task_ids=frozenset(t.id for t in tasks if service.group and _is_moving(view, t)),
        waits_only_for_group=bool(dissolution) and not wait.reason,
        omitted=omitted,
    )


def _has_locked_out_task(view: View, service: Service, tasks: list[Task]) -> bool:
    specs = {task.spec_version: task.spec for task in tasks if keeps_running(task)}
    return any(is_locked_out(view, service, spec) for spec in specs.values())


def _follows_claims(view: View, service: Service) -> bool:
    """Return whether `skep.same-node` ties a service to the data of other services."""
    members = list_members(view, get_owner(service)) if is_member(service.spec) else []
    return bool(members and list_member_claims(view, members))


def _is_moving(view: View, task: Task) -> bool:
    """Return whether a move of a task's data has begun, and has yet to stop the task."""
    return any(
        operation.kind is VolumeOperationKind.MOVE
        and operation.phase is VolumeOperationPhase.PREPARING
        for claim in (list_task_claims(view, task) if keeps_running(task) else ())
        for operation in list_claim_operations(view, claim)
    )


def _waits_for_data(view: View, task: Task) -> bool:
    """Return whether a task waits for a drained node, because that node has its data."""
    if not task.slot or not is_refused_by_scheduler(task):
        return False
    return is_moving_tasks(view.nodes.get(pin_to_claim(view, task).node_id))


def get_service(view: View, service_id: str) -> Service:
    """Return a service. A deleted service, which may still have tasks, has `is_removed` set."""
    return view.services.get(service_id) or Service(id=service_id, is_removed=True)


def is_scaled_to_zero(view: View, service_id: str) -> bool:
    """Return whether a service has zero replicas, no tasks, and no update or rollout to finish."""
    service = view.services.get(service_id)
    if service is None or service.is_removed or service.update_status is not None:
        return False
    mode = service.spec.Mode.Replicated
    return (
        mode is not None
        and mode.Replicas == 0
        and not view.tasks.count(service=service_id)
        and service_id not in view.rollouts
    )


def find_stable_service(view: View, service: Service) -> Service | None:
    """Return a service with its stable spec; None outside of a rollout."""
    rollout = None if service.is_removed else active_rollout(view, service.id)
    return None if rollout is None else stable_service(view, service, rollout)


def may_omit_slots(view: View, service: Service) -> bool:
    """Return whether a service can have a `SlotIndex`. Other services are read in full."""
    if (rollout := active_rollout(view, service.id)) is not None:
        return not rollout.is_global
    return not (
        has_group(service)
        or get_abort_time_ns(view, service)
        or (is_global(service) and find_scope(view, service) is not None)
    )


def get_history_limit(view: View) -> int:
    """Return the number of terminated tasks that are kept for each slot."""
    cluster = next(iter(view.clusters), None)
    limit = None if cluster is None else cluster.spec.Orchestration.TaskHistoryRetentionLimit
    return DEFAULT_HISTORY_LIMIT if limit is None else limit


def get_abort_time_ns(view: View, service: Service) -> int:
    """Return the time at which the rollout of a global service was aborted.

    Returns 0 unless that rollout was the service's last update.
    """
    rollout = view.rollouts.get(service.id)
    if rollout is None or not rollout.is_global or rollout.state is not RolloutState.ABORTED:
        return 0
    return rollout.since_ns if is_latest_update(service, rollout) else 0


def should_rebalance(view: View, service: Service) -> bool:
    """Return whether automatic rebalancing is enabled, by the service's or the cluster's label."""
    cluster = next(iter(view.clusters), None)
    spec = service.spec
    inherits = not REBALANCE.is_set(spec.Labels)
    is_enabled = REBALANCE.read(cluster.spec.Labels if cluster and inherits else spec.Labels)
    is_movable = not is_stateful(spec) and not list_cluster_mounts(spec.TaskTemplate)
    return is_enabled and is_movable and not is_member(spec) and not has_claims(view, service)
