"""The input of an orchestrator: one service, its tasks, and the nodes.

A node's state answers three questions, each in one function:

| the node is                  | `is_schedulable` | `may_get_traffic` | `may_keep_tasks` |
| ready                        | yes              | yes               | yes              |
| disconnected, or unknown     | no               | yes               | yes              |
| disconnected and unreachable | no               | no                | yes              |
| down, but serving            | no               | yes               | no: failover.py  |
| down                         | no               | no                | no               |
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct, field

from manager.orchestrator.core.omitted_slots import OmittedSlots
from manager.scheduler.core.cut_off import NONE_CUT_OFF, CutOffNodes
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_unreachable
from skep.api.types.nodes import NodeAvailability, NodeState
from skep.api.types.objects import Driver
from skep.api.types.tasks import TaskState

NewId = Callable[[], str]
"""Returns a new, unused id. The caller provides the randomness."""


class ServiceView(Struct, frozen=True, kw_only=True):
    """A service, its tasks and all nodes, as stored.

    log_driver:          the cluster's default log driver.
    history_limit:       ended tasks kept per slot; a negative number keeps all.
    should_rebalance:    running tasks may be moved to balance the load.
    unmet_dependencies:  describes the dependencies that block the current spec's tasks; "" if none.
    awaits_node:         that dependency is a node without its daemon (anchors.py).
    held_versions:       the earlier spec versions whose tasks wait for dependencies too.
    started_release:     the current release, if it has run and the service should store that.
    rollout, stable:     during a rollout, its state and the service with its stable spec.
    aborted_ns:          when a global service's rollout was aborted, if that was its last update.
    blocked_update:      why a start-first update cannot proceed; "" if it can.
    may_store_reloads:   all managers can read a task's `reload`.
    may_store_crashes:   the same for its `crashes`.
    drains_stop_first:   by the compatibility level, only a label makes a drain start first.
    may_hand_over:       all managers can read a task's `replaced_task_id`.
    has_new_defaults:    the service's stack has the defaults of release 0.4.0.
    overlaps_by_default: without an order of its own, the service is replaced start-first.
    waits_for_ports:     a replacement counts as running only once it listens on its ports.
    pinned_task_ids:     the pending tasks that can only run on the node that they should leave.
    has_claims:          the service follows a claim, so its tasks cannot leave their nodes.
    cut_off:             the nodes whose tasks other nodes cannot reach now.
    anchored_task_ids:   the tasks that must stay on a down node that serves (anchors.py).
    omitted:             the slots whose tasks are not in `tasks`; None if the view has all tasks.
    """

    service: Service
    tasks: list[Task] = field(default_factory=list)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    log_driver: Driver | None = None
    history_limit: int = 5
    should_rebalance: bool = False
    unmet_dependencies: str = ""
    awaits_node: bool = False
    held_versions: frozenset[int] = frozenset()
    started_release: str = ""
    rollout: Rollout | None = None
    stable: Service | None = None
    aborted_ns: int = 0
    blocked_update: str = ""
    may_store_reloads: bool = True
    may_store_crashes: bool = True
    drains_stop_first: bool = False
    may_hand_over: bool = True
    has_new_defaults: bool = False
    overlaps_by_default: bool = False
    waits_for_ports: bool = False
    pinned_task_ids: frozenset[str] = frozenset()
    has_claims: bool = False
    cut_off: CutOffNodes = NONE_CUT_OFF
    anchored_task_ids: frozenset[str] = frozenset()
    omitted: OmittedSlots | None = None


def is_up(node: Node | None) -> bool:
    """Return whether a node is connected or expected back, so that its tasks still count."""
    return node is not None and node.status.State != NodeState.DOWN


def is_down_but_serving(node: Node | None) -> bool:
    """Return whether a node is down, but other nodes still reach its containers."""
    return node is not None and node.is_serving and not is_up(node)


def may_get_traffic(node: Node | None) -> bool:
    """Return whether other nodes send connections to a node's tasks."""
    return node is not None and (not is_unreachable(node) if is_up(node) else node.is_serving)


def is_temporarily_down(node: Node | None) -> bool:
    """Return whether a node is down but not drained, so it may return with its tasks."""
    return (
        node is not None
        and node.status.State == NodeState.DOWN
        and node.spec.Availability != NodeAvailability.DRAIN
    )


def may_keep_tasks(node: Node | None) -> bool:
    """Return whether tasks may stay on a node: it is neither down nor drained."""
    return (
        node is not None
        and node.status.State != NodeState.DOWN
        and node.spec.Availability != NodeAvailability.DRAIN
    )


def is_refused_by_scheduler(task: Task) -> bool:
    """Return whether the scheduler has found no node for a task."""
    return task.status.State is TaskState.PENDING and bool(task.status.Err)


def is_schedulable(node: Node) -> bool:
    """Return whether a node may get new tasks."""
    return (
        node.status.State == NodeState.READY and node.spec.Availability == NodeAvailability.ACTIVE
    )
