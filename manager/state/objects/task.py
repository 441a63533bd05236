"""Tasks: each is one attempt to run a service on one node."""

from __future__ import annotations

from enum import StrEnum
from sys import intern

from msgspec import Struct, field
from msgspec.structs import replace

from manager.state.objects.meta import StoredObject
from skep.api.reasons.tasks import TaskReason, parse_task_status
from skep.api.types.cluster_networks import Endpoint
from skep.api.types.objects import Driver
from skep.api.types.resources import GenericResource
from skep.api.types.tasks import PortStatus, TaskSpec, TaskState, TaskStatus, VolumeAttachment


class TaskNetwork(Struct, frozen=True, kw_only=True, gc=False):
    """A network of the task, and the task's addresses on it in CIDR form."""

    network_id: str
    addresses: list[str] = field(default_factory=list)
    aliases: list[str] = field(default_factory=list)
    driver_options: dict[str, str] = field(default_factory=dict)


class TaskReload(Struct, frozen=True, kw_only=True, gc=False):
    """A running task's last live reload of rotated secrets and configs.

    number:        counts the task's reloads from 1; the node echoes it in its reports.
    notified_ids:  the secrets and configs that the task was last notified about.
    healthy_ns:    when the managers learned that the task stayed healthy; 0 until then.
    failed_ns:     when they learned that the reload failed or the task is unhealthy; else 0.
    working_ids:   the secrets and configs with which the task worked before; [] if unknown.
    """

    number: int
    requested_ns: int
    notified_ids: list[str]
    healthy_ns: int = 0
    failed_ns: int = 0
    working_ids: list[str] = []


class CrashCause(StrEnum):
    """Why a task failed."""

    EXIT = "exit"
    OUT_OF_MEMORY = "out-of-memory"
    UNHEALTHY = "unhealthy"


class Crash(Struct, frozen=True, gc=False):
    """The failure of one task."""

    task_id: str
    time_ns: int
    cause: CrashCause


class CrashCount(Struct, frozen=True, kw_only=True, gc=False):
    """The recent crashes of the tasks that preceded a task in its slot.

    longest_run_ns:  the longest time that a task ran between two of the crashes.
    task_id, error:  the task and the error of the last crash.
    recent:          the last crashes of a day, oldest first, also from before the count was reset.
                     Early exits are left out, unless they were for lack of memory.
    """

    count: int
    first_ns: int
    last_ns: int
    longest_run_ns: int
    task_id: str
    error: str
    recent: tuple[Crash, ...] = ()


class OneOff(Struct, frozen=True, kw_only=True, gc=False):
    """Marks a task of `skep run`. `stop_reason` is set if the managers have stopped it.

    operation_id:  the restore for which it loads a dump. Such a task has no client, and no claims.
    """

    stop_reason: str = ""
    operation_id: str = ""


_NO_PORTS = PortStatus()


def intern_status(status: TaskStatus) -> TaskStatus:
    """Return an equal status that shares common values with other tasks, to save memory."""
    ports = status.PortStatus if status.PortStatus.Ports else _NO_PORTS
    message, error = intern(status.Message), intern(status.Err)
    return replace(status, Message=message, Err=error, PortStatus=ports)


class Task(StoredObject, frozen=True, kw_only=True):
    """A task. It never moves: rescheduling creates a new task.

    `spec` is the service's TaskTemplate and `spec_version` its version when the task was created,
    or at its last `reload`.
    `slot` is the replica number, from 1. It is 0 in global services, which have a task per node.
    `desired_state` is set by the managers, `status` is reported by the agent. `service_name` and
    `service_labels` are copies that outlive the service. `service_id` is "" for a standalone
    container on a cluster network.

    `start_ns` is the end of the restart delay: the earliest time to leave READY. `attempt` counts
    the restarts in the slot with this spec, from 0. `restart_times_ns` are the times of the latest
    restarts, for `--restart-window`. `consecutive_early_exits` counts the directly preceding tasks
    that exited soon after they started, for the crash-loop backoff.

    `running_ns` and `ended_ns` are the times when the managers learned that the task was running
    and had ended, 0 until then. Updates use these times, since the agents' clocks may be skewed.

    `drained_node_id` is the node from which a drain has evicted this task's predecessor.
    `ending_task_id` is the predecessor, if it is being replaced because a leased secret expires.
    `one_off` is set if the task runs a command and is not a replica: see `manager.runs`.
    `pull_for` is set if the task only pulls an image: the id of a stack's revision for a deploy, or
    `OPERATION.SERVICE`, as ids, for a volume operation.
    `replaced_task_id` identifies an old task that keeps running until this task is ready, and is
    stopped just before this task starts.
    """

    spec: TaskSpec = field(default_factory=TaskSpec)
    spec_version: int = 0
    service_id: str = ""
    service_name: str = ""
    service_labels: dict[str, str] = field(default_factory=dict)
    slot: int = 0
    node_id: str = ""
    desired_state: TaskState = TaskState.NEW
    status: TaskStatus = field(default_factory=TaskStatus)
    start_ns: int = 0
    networks: list[TaskNetwork] = field(default_factory=list)
    endpoint: Endpoint = field(default_factory=Endpoint)
    log_driver: Driver | None = None
    generic_resources: list[GenericResource] = field(default_factory=list)
    volumes: list[VolumeAttachment] = field(default_factory=list)
    job_iteration: int | None = None
    attempt: int = 0
    restart_times_ns: list[int] = field(default_factory=list)
    consecutive_early_exits: int = field(default=0, name="quick_ends")
    running_ns: int = 0
    ended_ns: int = 0
    drained_node_id: str = ""
    reload: TaskReload | None = None
    ending_task_id: str = ""
    pull_for: str = ""
    crashes: CrashCount | None = None
    one_off: OneOff | None = None
    replaced_task_id: str = ""

    @property
    def reasons(self) -> frozenset[TaskReason]:
        """The reasons that the status states."""
        return parse_task_status(self.status)

    @property
    def name(self) -> str:
        """The name of the task and of its container: `<service>.<slot or node>.<id>`."""
        return f"{self.service_name}.{self.api_slot or self.node_id}.{self.id}"

    @property
    def slot_name(self) -> str:
        """The name by which `docker exec` finds the task's slot: `<service>.<slot or node>`.

        A job's first slot is `<service>.0`. `name` uses the node id instead, as Docker does, but
        that is ambiguous because other tasks of the job may share the node.
        """
        return f"{self.service_name}.{self.api_slot if self.slot else self.node_id}"

    @property
    def api_slot(self) -> int:
        """The slot as clients and agents see it: the Docker CLI numbers job slots from 0."""
        return self.slot if self.job_iteration is None else max(self.slot - 1, 0)
