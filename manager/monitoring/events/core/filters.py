"""Filter events by a reader's filters and access rights.

As in Docker, an event must match every filter key, and any one of that key's values. The exception
is `label`, where all values must match.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from manager.monitoring.events.core.cursor import Cursor
from skep.api.access.principal import Principal
from skep.api.access.redactor import redact_owned
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import InvalidArgument
from skep.api.filters import has_labels
from skep.api.types.monitoring.cluster_events import GAP, ClusterEvent

_KEYS = ("type", "action", "service", "stack", "node", "label")
_TYPES = (
    "access",
    "config",
    "container",
    "network",
    "node",
    "secret",
    "service",
    "signing-key",
    "stack",
    "task",
    "trust",
    "user",
    GAP,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamQuery:
    """The parameters of a stream request. Without `follow`, only past events are sent."""

    start: Cursor
    event_filter: EventFilter
    follow: bool
    principal: Principal


class EventFilter:
    """One reader's filters and rights. Errors: InvalidArgument for an unknown key or type.

    inherited_indexes:  by stack, the last log entry from the time of a former scope.
    """

    def __init__(
        self,
        filters: Mapping[str, Collection[str]],
        rights: Rights | Unrestricted,
        inherited_indexes: Mapping[str, int] | None = None,
    ) -> None:
        self._inherited_indexes = inherited_indexes or {}
        self._rights = rights
        self._values: dict[str, set[str]] = {}
        for key, values in filters.items():
            name = "action" if key == "event" else key  # `docker events` calls it `event`
            _check_choice("filter", name, _KEYS)
            if "" in values:
                raise InvalidArgument(f"invalid filter '{key}': it needs a value")
            self._values.setdefault(name, set()).update(values)
        for event_type in self._values.get("type", ()):
            _check_choice("type", event_type, _TYPES)

    @property
    def includes_execs(self) -> bool:
        """Whether the reader requests exec events, which every health check generates."""
        return any(action.startswith("exec_") for action in self._values.get("action", ()))

    def includes_containers_of(self, node_id: str, node_name: str) -> bool:
        """Return whether any container event of a node can match."""
        return (
            self._allows("type", "container")
            and self._allows("node", node_id, node_name)
            and (self._rights is UNRESTRICTED or self._rights.allows_anywhere("watch", "container"))
        )

    def matches(self, event: ClusterEvent, labels: Mapping[str, str]) -> bool:
        """Return whether to deliver an event, whose object has these labels."""
        return (
            self._allows("type", event.Type)
            # Some actions have a suffix, as in "health_status: healthy".
            and self._allows("action", event.Action, event.Action.partition(":")[0])
            and self._allows("service", event.ServiceID, event.Service)
            and self._allows("stack", event.Stack)
            and self._allows("node", event.NodeID, event.Node)
            and has_labels(labels, self._values.get("label", ()))
            and (self._rights is UNRESTRICTED or _may_watch(self._rights, event))
        )

    def is_inherited(self, event: ClusterEvent, index: int) -> bool:
        """Return whether a log entry's event is a former scope's, and hidden from the reader."""
        if self._rights is UNRESTRICTED or index > self._inherited_indexes.get(event.Stack, -1):
            return False
        return not _may_watch(self._rights, replace(event, Stack=""))

    def render(self, event: ClusterEvent) -> ClusterEvent:
        """Return an event, redacted according to the reader's rights."""
        if self._rights is UNRESTRICTED:
            return event
        if event.Type != "container":
            return redact_owned(event, self._rights, "service", [event.Stack])
        # Only the node knows which stack owns a container. The node also redacts the event, unless
        # it runs an older release.
        watched = self._rights.list_granted_stacks("watch", "container")
        return redact_owned(
            event, self._rights, "container", [event.Stack] if event.Stack else watched
        )

    def _allows(self, key: str, *candidates: str) -> bool:
        values = self._values.get(key)
        return not values or not values.isdisjoint(candidates)


def _may_watch(rights: Rights, event: ClusterEvent) -> bool:
    match event.Type:
        case "container":  # already filtered for this user by the node, which knows the owner
            return True
        case "config" | "network" | "secret" | "service" | "stack" | "task" as kind:
            return rights.allows("watch", kind, event.Stack)
        case "node":
            return rights.allows_anywhere("watch", "node")
        case "signing-key" | "trust":
            return rights.allows_anywhere("watch", "cluster")
        case _:
            return rights.allows("watch", "access", "")


def _check_choice(noun: str, value: str, choices: Collection[str]) -> None:
    if value not in choices:
        raise InvalidArgument(f"invalid {noun} '{value[:64]}': use one of {', '.join(choices)}")
