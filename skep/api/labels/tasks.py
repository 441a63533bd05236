"""Task labels: the service labels that count as part of the task template.

Changing such a label replaces the tasks, creates a revision, and is subject to any canary
rollout. A task is not scheduled on a node that would ignore the label because its wire version
(the version of the protocol between nodes and managers) is too old.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from skep.api.labels.registry import LABELS
from skep.api.labels.table.services import SAME_NODE
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from skep.api.wire_version import required_version

_WIRE_VERSION_BY_RELEASE: Final = {"0.3.0": 2, "0.4.0": 3, "0.5.0": 4, "0.6.0": 5}
TASK_LABELS: Final[Mapping[str, int]] = {
    # Only the scheduler reads SAME_NODE, so every node suits it.
    label.prefix: 1 if label is SAME_NODE else _WIRE_VERSION_BY_RELEASE[label.since]
    for label in LABELS.values()
    if label.replaces_tasks
}
"""Maps each task label prefix to the minimum wire version that a node needs to support it."""
_PREFIXES: Final = tuple(TASK_LABELS)

WIRE_VERSION_LABEL: Final = "internal.skep.wire-version"
"""Records a task's minimum wire version when a dependency, such as a secret, needs a newer one."""


def select_task_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the task labels among a service's labels."""
    return {key: value for key, value in labels.items() if key.startswith(_PREFIXES)}


def has_same_task_labels(first: Mapping[str, str], second: Mapping[str, str]) -> bool:
    """Return whether two sets of a service's labels have equal task labels."""
    return first is second or select_task_labels(first) == select_task_labels(second)


def with_task_labels(labels: dict[str, str], source: Mapping[str, str]) -> dict[str, str]:
    """Return `labels` with its task labels replaced by the task labels in `source`."""
    if has_same_task_labels(labels, source):
        return labels
    non_task_labels = {key: value for key, value in labels.items() if not key.startswith(_PREFIXES)}
    return non_task_labels | select_task_labels(source)


def has_same_template(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether two specs have equal task templates and task labels."""
    return first.TaskTemplate == second.TaskTemplate and has_same_task_labels(
        first.Labels, second.Labels
    )


def has_same_tasks(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether an update from one spec to the other keeps the existing tasks."""
    return has_same_template(first, second) and first.EndpointSpec == second.EndpointSpec


def get_min_wire_version(spec: TaskSpec, labels: Mapping[str, str]) -> int:
    """Return the wire version that a node needs to run a task with these service labels."""
    version = required_version(spec)
    for key, value in labels.items():
        if key.startswith(_PREFIXES):
            version = max(version, *(v for p, v in TASK_LABELS.items() if key.startswith(p)))
        elif key == WIRE_VERSION_LABEL and value.isdecimal():
            version = max(version, int(value[:9]))
    return version
