"""The reasons in a task's status."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import Final

from skep.api.reasons.table import create_parser
from skep.api.types.tasks import TaskStatus


class TaskReason(StrEnum):
    """Why a task waits, is at risk, or has ended. Several may apply."""

    WAITS = auto()
    WAITS_FOR_DATA = auto()
    NO_CAPACITY = auto()
    """Some node lacks resources, a port, a volume or room for another replica."""
    NODE_PARTITIONED = auto()
    PULL_STALLED = auto()
    IMAGE_UNAVAILABLE = auto()
    """The error concerns the image. This is a guess, since registries word their errors freely."""
    REGISTRY_OUTAGE = auto()
    DISK_FULL = auto()
    COMMAND_NOT_STARTED = auto()
    COMMAND_NOT_FOUND = auto()
    FAILS_HEALTH_CHECK = auto()
    """The task still runs, but will be stopped."""
    UNHEALTHY = auto()
    """The task fails its health check, or has ended for that reason."""
    NOT_READY = auto()
    """The task was stopped, because it did not answer as the old tasks do."""
    LEASE_EXPIRING = auto()
    CREDENTIALS_EXPIRED = auto()
    PASSWORD_NOT_SET = auto()
    """A declared database runs, but is not known to accept its task's password."""
    PASSWORD_REFUSED = auto()
    OUT_OF_MEMORY = auto()
    NODE_RESTARTED = auto()
    STOPPED_WITH_NODE = auto()
    CONSTRAINTS_NOT_MET = auto()


parse_task_error: Final = create_parser(
    {
        TaskReason.WAITS: r"\Awaits ",
        TaskReason.WAITS_FOR_DATA: r"\Awaits for (the volume |the folder |its volume)",
        TaskReason.NO_CAPACITY: (
            "insufficient resources on |host-mode port already in use on "
            "|max replicas per node limit exceed|cannot fulfill requested CSI volume mounts on "
        ),
        TaskReason.NODE_PARTITIONED: "cut off from the task's networks: ",
        TaskReason.PULL_STALLED: "waits for its image: the registry",
        TaskReason.IMAGE_UNAVAILABLE: "(?i)image|pull|manifest|registry|/v2/",
        TaskReason.REGISTRY_OUTAGE: 'Get "https?://|HTTP status 5|toomanyrequests',
        TaskReason.DISK_FULL: "no space left on device",
        TaskReason.COMMAND_NOT_STARTED: "exec: ",
        TaskReason.COMMAND_NOT_FOUND: "not found|no such file",
        TaskReason.FAILS_HEALTH_CHECK: r"\Aunhealthy container\Z",
        TaskReason.UNHEALTHY: "unhealthy container",
        TaskReason.NOT_READY: r"\Atask: not ready",
        TaskReason.CREDENTIALS_EXPIRED: "the credentials have expired",
        TaskReason.PASSWORD_NOT_SET: r"\Athe database lacks this task's password",
        TaskReason.PASSWORD_REFUSED: r"\Athe database lacks this task's password: it has refused",
        TaskReason.OUT_OF_MEMORY: "out of memory",
        TaskReason.NODE_RESTARTED: r"the container ended while its node's daemon was down\Z",
        TaskReason.CONSTRAINTS_NOT_MET: "assigned node no longer meets constraints",
    }
)
_parse_message: Final = create_parser(
    {
        TaskReason.LEASE_EXPIRING: r"\Aa leased secret expires soon\Z",
        TaskReason.STOPPED_WITH_NODE: r"\Afinished: stopped with its node\Z",
    }
)


def parse_task_status(status: TaskStatus) -> frozenset[TaskReason]:
    """Return the reasons in a status's message and error."""
    reasons = _parse_message(status.Message)
    return reasons | parse_task_error(status.Err) if status.Err else reasons
