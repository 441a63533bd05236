"""A node's assignments: its tasks, and the secrets, configs and networks that they need.

The first update of a stream is a full set that replaces all assignments. Later updates are
incremental.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from msgspec import Struct

from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork

Assignment: TypeAlias = AssignedTask | AssignedSecret | AssignedConfig | ClusterNetwork
AssignmentKey: TypeAlias = tuple[type[Assignment], str]


class AssignmentsMessage(Struct, frozen=True):
    """One message of an update. `more_follows` is false only in the update's last message.

    `is_complete` marks a full set of assignments, as opposed to an incremental update.
    """

    items: tuple[Assignment, ...] = ()
    removed: tuple[AssignmentKey, ...] = ()
    is_complete: bool = False
    more_follows: bool = False


@dataclass(frozen=True, slots=True)
class Assignments:
    """All assignments by kind and id."""

    tasks: Mapping[str, AssignedTask] = field(default_factory=dict)
    secrets: Mapping[str, AssignedSecret] = field(default_factory=dict)
    configs: Mapping[str, AssignedConfig] = field(default_factory=dict)
    networks: Mapping[str, ClusterNetwork] = field(default_factory=dict)

    def apply(self, messages: Iterable[AssignmentsMessage]) -> Assignments:
        """Return the assignments after applying an update that consists of these messages."""
        messages = list(messages)
        items: dict[AssignmentKey, Assignment] = (
            {} if any(message.is_complete for message in messages) else self._items()
        )
        for message in messages:
            for key in message.removed:
                items.pop(key, None)
            items.update({(type(item), item.ID): item for item in message.items})
        values = items.values()
        return Assignments(
            tasks={item.ID: item for item in values if isinstance(item, AssignedTask)},
            secrets={item.ID: item for item in values if isinstance(item, AssignedSecret)},
            configs={item.ID: item for item in values if isinstance(item, AssignedConfig)},
            networks={item.ID: item for item in values if isinstance(item, ClusterNetwork)},
        )

    def _items(self) -> dict[AssignmentKey, Assignment]:
        by_kind = self.tasks, self.secrets, self.configs, self.networks
        return {(type(item), item.ID): item for items in by_kind for item in items.values()}


class RunningTask(Struct, frozen=True):
    """A task whose actual and desired states are running. `networks` is keyed by network id."""

    task: AssignedTask
    container_id: str
    networks: Mapping[str, ClusterNetwork]
