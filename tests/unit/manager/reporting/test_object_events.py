"""Events of scope swarm for `docker events`."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from manager.reporting.object_events import ObjectEvent, to_object_event
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.objects.node import Node
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.nodes import NodeDescription, NodeRole, NodeSpec, NodeStatus
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec, UpdateStatus
from skep.api.types.tasks import TaskSpec

NODE = Node(
    id="n",
    spec=NodeSpec(Availability="active"),
    description=NodeDescription(Hostname="host"),
    status=NodeStatus(State="ready"),
)
SPEC = ServiceSpec(
    Name="web",
    TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="a")),
    Mode=ServiceMode(Replicated=ReplicatedService(Replicas=1)),
)
SERVICE = Service(id="s", spec=SPEC)


def event_for(kind: str, action: Action, new: Any, old: Any = None) -> ObjectEvent | None:
    """Return the event for a change."""
    return to_object_event(StoreEvent(kind=kind, action=action, object=new, old=old, version=1))


def update_attributes(kind: str, new: Any, old: Any) -> dict[str, str] | None:
    """Return the attributes of an update event; None if there is no event."""
    event = event_for(kind, Action.UPDATE, new, old)
    return None if event is None else event.Attributes


def test_create_and_remove_events_have_the_name() -> None:
    secret = Secret(id="x", spec=SecretSpec(Name="pw", Data=b"hunter2"))

    assert event_for("secret", Action.CREATE, secret) == ObjectEvent(
        "secret", "create", "x", {"name": "pw"}
    )
    assert event_for("secret", Action.REMOVE, secret, secret) == ObjectEvent(
        "secret", "remove", "x", {"name": "pw"}
    )
    assert event_for("node", Action.CREATE, NODE) == ObjectEvent(
        "node", "create", "n", {"name": "host"}
    )


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (
            replace(NODE, spec=NodeSpec(Availability="drain")),
            {"availability.old": "active", "availability.new": "drain"},
        ),
        (replace(NODE, role=NodeRole.MANAGER), {"role.old": "worker", "role.new": "manager"}),
        (
            replace(NODE, status=NodeStatus(State="down")),
            {"state.old": "ready", "state.new": "down"},
        ),
        (replace(NODE, spec=NodeSpec(Availability="active", Labels={"a": "b"})), {}),
    ],
)
def test_node_update_event_has_old_and_new_values(changed: Node, expected: dict[str, str]) -> None:
    assert update_attributes("node", changed, NODE) == {"name": "host", **expected}


def test_invisible_changes_cause_no_event() -> None:
    """Agents register again frequently."""
    assert update_attributes("node", replace(NODE, data_path_address="10.0.0.1"), NODE) is None
    assert update_attributes("service", replace(SERVICE, spec_version=7), SERVICE) is None


def test_service_update_event_has_old_and_new_values() -> None:
    scaled = replace(SPEC, Mode=ServiceMode(Replicated=ReplicatedService(Replicas=3)))
    other = replace(SPEC, TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="b")))
    updating = replace(SERVICE, update_status=UpdateStatus(State="updating"))

    assert update_attributes("service", replace(SERVICE, spec=scaled), SERVICE) == {
        "name": "web",
        "replicas.old": "1",
        "replicas.new": "3",
    }
    assert update_attributes("service", replace(SERVICE, spec=other), SERVICE) == {
        "name": "web",
        "image.old": "a",
        "image.new": "b",
    }
    assert update_attributes("service", updating, SERVICE) == {
        "name": "web",
        "updatestate.new": "updating",
    }


def test_removed_service_causes_one_remove_event() -> None:
    """The service stays in the store until its last task has ended."""
    ending = replace(SERVICE, is_removed=True)

    assert event_for("service", Action.UPDATE, ending, SERVICE) == ObjectEvent(
        "service", "remove", "s", {"name": "web"}
    )
    assert event_for("service", Action.UPDATE, ending, ending) is None
    assert event_for("service", Action.REMOVE, ending, ending) is None
