"""Convert changes of the cluster's objects into events for `docker events`.

The types, actions and attributes match those of Docker's swarm-scoped events. Internal changes,
such as an agent re-registering or an endpoint being allocated, produce no event.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_marked_overloaded
from skep.api.types.services import ServiceSpec

_ACTIONS = {Action.CREATE: "create", Action.UPDATE: "update", Action.REMOVE: "remove"}


class ObjectEvent(Struct, frozen=True, omit_defaults=True):
    """An event about a node, service, network, secret or config. `Owner` is the object's stack."""

    Type: str
    Action: str
    ID: str
    Attributes: dict[str, str]
    Owner: str = ""


def to_object_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a store change; None if the change is not visible to users.

    A removed service or network is reported immediately, even while its tasks are stopping.
    """
    new, old = event.object, event.old
    action = _ACTIONS[event.action]
    if isinstance(new, Service | Network) and new.is_removed:
        if old is None or old.is_removed:
            return None
        action = "remove"
    attributes = _changed_attributes(new, old) if action == "update" else {}
    if action == "update" and not attributes and new.spec == old.spec:
        return None
    return ObjectEvent(event.kind, action, new.id, {"name": _get_name(new), **attributes})


def _get_name(stored_object: Any) -> str:
    if isinstance(stored_object, Node):
        return stored_object.spec.Name or stored_object.description.Hostname
    name: str = stored_object.spec.Name
    return name


def _changed_attributes(new: Any, old: Any) -> dict[str, str]:
    match new, old:
        case Node(), Node():
            return _diff_attributes(_get_node_attributes(new), _get_node_attributes(old))
        case Service(), Service():
            return _diff_attributes(_get_service_attributes(new), _get_service_attributes(old))
        case _:
            return {}


def _diff_attributes(new: Mapping[str, str], old: Mapping[str, str]) -> dict[str, str]:
    """Return `<name>.old` and `<name>.new` for each changed value; no `.old` if it was unset."""
    attributes: dict[str, str] = {}
    for name, value in new.items():
        before = old.get(name, "")
        if value != before and value:
            attributes |= {f"{name}.old": before} if before else {}
            attributes[f"{name}.new"] = value
    return attributes


def _get_node_attributes(node: Node) -> dict[str, str]:
    return {
        "availability": node.spec.Availability or "active",
        "drain": "" if node.drain is None else node.drain.state,
        "overloaded": "true" if is_marked_overloaded(node) else "false",
        "role": node.role,
        "state": node.status.State,
    }


def _get_service_attributes(service: Service) -> dict[str, str]:
    container = service.spec.TaskTemplate.ContainerSpec
    return {
        "image": container.Image if container is not None else "",
        "replicas": _format_replicas(service.spec),
        "updatestate": service.update_status.State if service.update_status is not None else "",
    }


def _format_replicas(spec: ServiceSpec) -> str:
    replicated = spec.Mode.Replicated
    if replicated is None:
        return ""
    return str(1 if replicated.Replicas is None else replicated.Replicas)
