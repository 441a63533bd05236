"""Start and inspect node drains, and predict their task moves and hazards (see simulation.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

from manager.orchestrator.claims.core.placement import pin_to_claim
from manager.orchestrator.core.overlap import explain_stop_first
from manager.orchestrator.data_loss.core.exposure import is_live
from manager.orchestrator.data_loss.core.hazards import (
    predict_idle_service_hazards,
    predict_move_hazards,
)
from manager.orchestrator.drain.core.images import predict_copies
from manager.orchestrator.drain.core.lifecycle import request_drain
from manager.orchestrator.drain.core.status import describe_drain
from manager.orchestrator.drain.simulation import SimulationResult, simulate_drain
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.tables import NODES, slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name
from manager.state.queries.replication import find_wait_to_stop, is_group_task
from manager.state.queries.targets import is_target
from manager.state.refs import resolve
from skep.api.behavior_changes.v0_3 import DRAIN_ORDER
from skep.api.errors import InvalidArgument
from skep.api.types.cluster.drain_plans import DrainAction, DrainMove, DrainPlan
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.nodes import DrainRequest, DrainStatus
from skep.api.types.tasks import TaskState
from skep.process.times import DAY_NS

_MAX_DEADLINE_NS: Final = 7 * DAY_NS


async def drain_node(env: ClusterEnv, ref: str, request: DrainRequest) -> DrainStatus:
    """Drain a node and let its jobs finish. If it is already draining, only update the deadline.

    Errors:  NoSuchNode, AmbiguousRef, InvalidArgument.
    """
    check_request(request)

    def change(tx: Transaction) -> str:
        node = resolve(NODES, tx.nodes, ref)
        drained = request_drain(node, request, tx.now_ns, tx.tasks.by(node=node.id))
        if drained is not node:
            tx.nodes.update(drained)
        return node.id

    return inspect_drain(env, await env.store.update(change))


def inspect_drain(env: ClusterEnv, ref: str) -> DrainStatus:
    """Return the status of a node's last drain. Errors: NoSuchNode, AmbiguousRef."""
    view = env.store.view()
    return describe_drain(view, resolve(NODES, view.nodes, ref))


def check_request(request: DrainRequest) -> None:
    """Reject a deadline that is out of range. Errors: InvalidArgument."""
    if request.Deadline is not None and not 0 <= request.Deadline <= _MAX_DEADLINE_NS:
        raise InvalidArgument("the deadline of a drain must be between 0 and 7 days from now")


async def plan_drain(env: ClusterEnv, refs: Sequence[str], request: DrainRequest) -> DrainPlan:
    """Predict the effects of draining these nodes together (a dry run).

    Errors:  NoSuchNode, AmbiguousRef, InvalidArgument.
    """
    check_request(request)
    view = env.store.view()
    node_ids = [*dict.fromkeys(resolve(NODES, view.nodes, ref).id for ref in refs)]
    return await asyncio.to_thread(build_plan, view, node_ids, request, env.store.now_ns())


def build_plan(
    view: View, node_ids: Sequence[str], request: DrainRequest, now_ns: int
) -> DrainPlan:
    """Return the drain plan for the tasks that are visible in `view`."""
    simulation = simulate_drain(view, node_ids, request, now_ns)
    tasks = [task for node_id in node_ids for task in view.tasks.by(node=node_id)]
    leaving = [task for task in tasks if task.service_id and is_live(task)]
    leaving.sort(key=lambda task: (_get_round(simulation, task), task.service_name, task.slot))
    rounds = dict.fromkeys(_get_round(simulation, task) for task in leaving)
    steps = {number: step for step, number in enumerate(rounds, 1)}
    successors = {task.id: _find_successor(simulation.view, task) for task in leaving}
    moves = [
        _describe_move(
            view, simulation, task, successors[task.id], steps[_get_round(simulation, task)]
        )
        for task in leaving
    ]
    placed = [task for task in successors.values() if task is not None and task.node_id]
    copies, image_hazards = predict_copies(view, node_ids)
    return DrainPlan(
        Hazards=[
            *predict_move_hazards(view, placed),
            *predict_idle_service_hazards(simulation.view, tasks),
            *_iter_downtime_hazards(leaving, moves),
            *_iter_group_hazards(leaving, moves),
            *image_hazards,
        ],
        Moves=moves,
        Copies=copies,
    )


def _get_round(simulation: SimulationResult, task: Task) -> float:
    stop = simulation.stops.get(task.id)
    return float("inf") if stop is None else stop.round


def _find_successor(after: View, task: Task) -> Task | None:
    if task.one_off is not None:
        return None
    slot = after.tasks.by(slot=slot_key(task.service_id, task.slot))
    others = (t for t in slot if t.id != task.id and t.desired_state <= TaskState.COMPLETE)
    return max(others, key=lambda other: other.meta.created_ns, default=None)


def _describe_move(
    view: View, simulation: SimulationResult, task: Task, successor: Task | None, step: int
) -> DrainMove:
    member_action = _choose_member_action(view, simulation, task)
    action, reason = member_action or _choose_action(view, simulation, task, successor)
    stop = simulation.stops.get(task.id)
    return DrainMove(
        Step=step,
        ID=task.id,
        Name=task.slot_name if task.slot else task.service_name,
        From=get_node_name(view, task.node_id),
        To=get_node_name(view, successor.node_id) if successor and successor.node_id else "",
        Action=action,
        Reason=reason,
        IsForced=stop is not None and stop.is_after_deadline,
    )


def _choose_action(
    view: View, simulation: SimulationResult, task: Task, successor: Task | None
) -> tuple[DrainAction, str]:
    stop, service = simulation.stops.get(task.id), view.services.get(task.service_id)
    if stop is None:
        return DrainAction.UNKNOWN, "the dry run cannot predict this move"
    if simulation.view.tasks.require(task.id).status.State is TaskState.COMPLETE:
        kind = "one-off task" if task.one_off else "job"
        return DrainAction.FINISH, f"the {kind} may finish until the deadline"
    if successor is None or service is None:
        return DrainAction.STOP, "" if task.slot else "its service is global"
    if not successor.node_id:
        has_claim = bool(pin_to_claim(simulation.view, successor).node_id)
        reason = successor.status.Err.partition(": use `")[0]  # the hazard lists the remedies
        return DrainAction.WAIT if has_claim else DrainAction.NO_NODE, reason
    if stop.was_replaced:
        return DrainAction.START_FIRST, ""
    requires_opt_in = is_change_disabled(view, DRAIN_ORDER)
    return DrainAction.STOP_FIRST, explain_stop_first(
        service.spec, task.spec, requires_opt_in=requires_opt_in
    )


def _choose_member_action(
    view: View, simulation: SimulationResult, task: Task
) -> tuple[DrainAction, str] | None:
    """Return the action for a member that its replication group holds back, or can spare."""
    if (stop := simulation.stops.get(task.id)) is None:
        wait = find_wait_to_stop(simulation.view.services.get(task.service_id), task.id)
        return None if wait is None else (DrainAction.UNKNOWN, wait.reason)
    others = view.tasks.by(service=task.service_id) if is_group_task(task) else ()
    if stop.is_after_deadline or not any(t.slot != task.slot and is_target(t) for t in others):
        return None
    when = "after a switchover, " if task.id in simulation.former_primary_ids else ""
    return DrainAction.STOP, f"{when}its replication group goes on without it"


def _iter_downtime_hazards(tasks: Sequence[Task], moves: Sequence[DrainMove]) -> Iterator[Hazard]:
    """Yield downtime hazards per service, by cause: pinned data, no eligible node, forced stop."""
    groups: dict[tuple[int, str], list[DrainMove]] = {}
    causes = (DrainAction.WAIT, DrainAction.NO_NODE)
    for task, move in zip(tasks, moves, strict=True):
        if move.Action in causes or move.IsForced:
            rank = causes.index(move.Action) if move.Action in causes else len(causes)
            groups.setdefault((rank, task.service_name), []).append(move)
    for (_, service_name), group in sorted(groups.items()):
        message, remedy = _describe_downtime(group[0])
        others = f" and {len(group) - 1} more" if len(group) > 1 else ""
        yield Hazard(
            Kind=HazardKind.DOWNTIME,
            Object=f"service {service_name}",
            Message=f"{group[0].Name}{others} {message}",
            Remedy=remedy,
        )


def _iter_group_hazards(tasks: Sequence[Task], moves: Sequence[DrainMove]) -> Iterator[Hazard]:
    for task, move in zip(tasks, moves, strict=True):
        if is_group_task(task) and move.Action == DrainAction.UNKNOWN:
            yield Hazard(
                Kind=HazardKind.DOWNTIME,
                Object=f"service {task.service_name}",
                Message=f"its replication group cannot spare {move.Name}, so the drain will wait",
                Remedy="drain one member's node at a time, while the other members are synced",
            )


def _describe_downtime(move: DrainMove) -> tuple[str, str]:
    when = " from the deadline on" if move.IsForced else ""
    if move.Action == DrainAction.WAIT:
        return (
            f"will be down{when}: it {move.Reason}",
            f"afterwards run `skep node activate {move.From}`; or move the data too, with "
            f"`skep node drain --move-data {move.From}`",
        )
    if move.Action == DrainAction.NO_NODE:
        return (
            f"will be down{when}: {move.Reason}",
            "first add or activate a node that suits it, or change its constraints or reservations",
        )
    return (
        "will be stopped at the deadline, whatever the service's budget",
        "give the drain a later `--deadline`, or raise `skep.max-unavailable`",
    )
