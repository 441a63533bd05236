"""The input of an orchestrator: one service, its tasks, and the nodes."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct, field

from manager.orchestrator.core.omitted_slots import OmittedSlots
from manager.scheduler.core.partitions import NO_PARTITIONED_NODES, PartitionedNodes
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.types.deploys.readiness import ReadinessCheck
from skep.api.types.objects import Driver

NewId = Callable[[], str]
"""Returns a new, unused id. The caller provides the randomness."""


class ServiceView(Struct, frozen=True, kw_only=True):
    """A service, its tasks and all nodes, as stored.

    log_driver:          the cluster's default log driver.
    history_limit:       the number of terminated tasks to keep per slot; negative keeps all.
    should_rebalance:    running tasks may be moved to balance the load.
    waits_for_data:      a data copy is not ready. Even a task that waits would create its volume.
    unmet_dependencies:  describes the dependencies that block the current spec's tasks; "" if none.
    waits_for_down_node: the tasks are waiting for a node whose daemon is down (anchors.py).
    held_versions:       earlier spec versions whose tasks are also blocked by dependencies.
    started_release:     the digest of the current task template, if a task has run with it and it
                         has not been added to the service's `started_releases` yet.
    rollout, stable:     during a rollout, its state and the service with its stable spec.
    aborted_ns:          when a global service's rollout was aborted, unless it was updated since.
    blocked_update:      why a start-first update cannot proceed; "" if it can.
    may_store_reloads:   a task's `reload` field may be written, since all managers support it.
    may_store_crashes:   a task's `crashes` field may be written, since all managers support it.
    drains_stop_first:   the compatibility level makes drains stop-first, unless a label sets
                         the order.
    may_hand_over:       an old task may run until its replacement can start (handover.py), since
                         all managers support the `replaced_task_id` field.
    stops_without_node:  the compatibility level lets an update stop a task whose replacement lacks
                         room, or meets no node's constraints.
    drains_last_task:    the compatibility level lets a drain stop the last available task, although
                         its replacement has no node.
    monitors_delay:      the compatibility level extends an update's monitor period to its delay.
    has_new_defaults:    the service's stack uses the 0.4.0 defaults.
    defaults_to_start_first:
                         updates are start-first unless the service sets an order.
    waits_for_ports:     a replacement counts as running only once it listens on its ports.
    readiness_check:     how nodes check new tasks (readiness.py); None for no check.
    guards_stop_first:   a stop-first update tries one task first, and keeps its baseline after the
                         last old task has stopped.
    working_versions:    if a task has failed after a rotation, maps each rotated secret or config
                         to the version with which the service has worked (failed_rotations.py).
    kept_version:        why a database's failed update may not roll back (kept_versions.py).
    pinned_task_ids:     the pending tasks whose data pins them to a draining node.
    needed_task_ids:     the tasks that a drain keeps for their clients (drain/core/clients.py).
    has_claims:          the service has volume claims, which pin its tasks to their nodes.
    partitioned_nodes:   the nodes whose tasks are currently unreachable from other nodes.
    anchored_task_ids:   the tasks that must stay on a node whose daemon is down, but whose
                         containers still serve traffic (anchors.py).
    allows_stand_ins:    its spec and the compatibility level allow stand-ins (stand_ins.py).
    is_exclusive_job:    its attempts must not overlap (exclusive_jobs.py).
    waits_for_attempt:   its tasks are held, because an earlier attempt may still run.
    waits_for_update:    a dependency's update comes first, so its tasks also keep their secrets.
    waits_for_rollout:   a global service's canary must not spread ahead of a dependency.
    is_locked_out:       in a rollout, a database has replaced the password of a running task.
    moving_task_ids:     the members of a replication group that a volume move is about to stop.
    waits_only_for_group:
                         `unmet_dependencies` names only the members of a dissolving group.
    omitted:             the slots whose tasks are not in `tasks`; None if the view has all tasks.
    """

    service: Service
    tasks: list[Task] = field(default_factory=list)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    log_driver: Driver | None = None
    history_limit: int = 5
    should_rebalance: bool = False
    unmet_dependencies: str = ""
    waits_for_down_node: bool = False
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
    stops_without_node: bool = False
    drains_last_task: bool = False
    monitors_delay: bool = True
    has_new_defaults: bool = False
    defaults_to_start_first: bool = False
    waits_for_ports: bool = False
    readiness_check: ReadinessCheck | None = None
    guards_stop_first: bool = False
    working_versions: Mapping[str, str] = field(default_factory=dict)
    kept_version: str = ""
    pinned_task_ids: frozenset[str] = frozenset()
    needed_task_ids: frozenset[str] = frozenset()
    has_claims: bool = False
    partitioned_nodes: PartitionedNodes = NO_PARTITIONED_NODES
    anchored_task_ids: frozenset[str] = frozenset()
    allows_stand_ins: bool = False
    is_exclusive_job: bool = False
    waits_for_attempt: bool = False
    waits_for_data: bool = False
    waits_for_update: bool = False
    waits_for_rollout: bool = False
    is_locked_out: bool = False
    moving_task_ids: frozenset[str] = frozenset()
    waits_only_for_group: bool = False
    omitted: OmittedSlots | None = None
