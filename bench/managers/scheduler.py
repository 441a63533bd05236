"""`python -m bench.managers.scheduler`: measure how the scheduler's run time scales.

There is no store or network: tasks become pending, and the scheduler places them. The cost per task
must grow like log(nodes), and not with the number of services. Times are CPU time, because nothing
here blocks and wall time would include other load.
"""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Sequence

from msgspec import Struct

from manager.scheduler.core.place import Assignment
from manager.scheduler.core.scheduler import Scheduler
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.types.nodes import NodeDescription, NodeRole, NodeSpec, NodeStatus
from skep.api.types.resources import ResourceObject, ResourceRequirements
from skep.api.types.tasks import (
    Placement,
    PlacementPreference,
    SpreadOver,
    TaskSpec,
    TaskState,
    TaskStatus,
)

PLAIN = TaskSpec()
CONSTRAINED = TaskSpec(
    Placement=Placement(
        Constraints=["node.labels.disk==ssd", "node.role!=manager"],
        Preferences=[
            PlacementPreference(SpreadOver("node.labels.zone")),
            PlacementPreference(SpreadOver("node.labels.rack")),
        ],
    ),
    Resources=ResourceRequirements(
        Reservations=ResourceObject(NanoCPUs=10_000_000, MemoryBytes=8 << 20)
    ),
)
_NODE_DESCRIPTION = NodeDescription(
    Hostname="node", Resources=ResourceObject(NanoCPUs=64 * 10**9, MemoryBytes=256 << 30)
)


class Workload(Struct, frozen=True):
    """The tasks and nodes to schedule, and the time limit."""

    name: str
    spec: TaskSpec
    nodes: int
    tasks: int
    services: int = 100
    limit_s: float | None = None


WORKLOADS: Sequence[Workload] = (
    Workload("plain", PLAIN, 50, 10_000),
    Workload("plain", PLAIN, 500, 10_000),
    Workload("plain", PLAIN, 5_000, 10_000),
    Workload("plain", PLAIN, 5_000, 30_000),
    Workload("plain", PLAIN, 5_000, 100_000, limit_s=5.0),
    Workload("plain, one service", PLAIN, 5_000, 100_000, services=1, limit_s=5.0),
    Workload("plain, many services", PLAIN, 5_000, 100_000, services=5_000, limit_s=5.0),
    Workload("choosy", CONSTRAINED, 50, 10_000),
    Workload("choosy", CONSTRAINED, 500, 10_000),
    Workload("choosy", CONSTRAINED, 5_000, 10_000),
    Workload("choosy", CONSTRAINED, 5_000, 30_000),
    Workload("choosy", CONSTRAINED, 5_000, 100_000, limit_s=10.0),
    Workload("choosy, one service", CONSTRAINED, 5_000, 100_000, services=1, limit_s=10.0),
    Workload("choosy, many services", CONSTRAINED, 5_000, 100_000, services=5_000, limit_s=10.0),
)


def main() -> int:
    """Print the table; return 1 if a limit is exceeded or a task is not placed."""
    print(
        f"{'load':24}{'nodes':>8}{'tasks':>9}{'services':>10}{'seconds':>10}{'us/task':>9}  limit"
    )
    has_failed = False
    for load in WORKLOADS:
        seconds, placed = measure(load)
        limit = "" if load.limit_s is None else f"{load.limit_s:5.1f} s"
        has_failed |= placed != load.tasks or seconds > (load.limit_s or seconds)
        print(
            f"{load.name:24}{load.nodes:8}{load.tasks:9}{load.services:10}"
            f"{seconds:10.2f}{seconds / load.tasks * 1e6:9.1f}  {limit}"
        )
    return int(has_failed)


def measure(load: Workload) -> tuple[float, int]:
    """Return the seconds from the first pending task to the last decision, and tasks placed."""
    scheduler = Scheduler()
    for index in range(load.nodes):
        scheduler.set_node(_node(index))
    tasks = [_task(index, load) for index in range(load.tasks)]
    gc.collect()
    start_s = time.process_time()
    for task in tasks:
        scheduler.set_task(task, 0)
    placed = sum(
        isinstance(decision, Assignment) for batch in scheduler.schedule(0) for decision in batch
    )
    return time.process_time() - start_s, placed


def _node(index: int) -> Node:
    labels = {
        "zone": f"zone{index % 5}",
        "rack": f"rack{index % 50}",
        "disk": "ssd" if index % 2 else "hdd",
    }
    return Node(
        id=f"node{index:05}",
        role=NodeRole.WORKER,
        spec=NodeSpec(Role="worker", Availability="active", Labels=labels),
        description=_NODE_DESCRIPTION,
        status=NodeStatus(State="ready"),
    )


def _task(index: int, load: Workload) -> Task:
    return Task(
        id=f"task{index:06}",
        service_id=f"service{index % load.services}",
        spec=load.spec,
        desired_state=TaskState.RUNNING,
        status=TaskStatus(State=TaskState.PENDING),
    )


if __name__ == "__main__":
    sys.exit(main())
