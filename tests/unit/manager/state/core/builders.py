"""Small objects and states to test the store with."""

from __future__ import annotations

from manager.state.core.apply import ApplyResult, apply
from manager.state.core.codec import FieldReader
from manager.state.core.command import decode_command
from manager.state.core.entry import Change, EntryBuilder, EntryLimits
from manager.state.core.state import StoreState, empty_state
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.nodes import NodeDescription
from skep.api.types.secrets import SecretReference
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec

NOW_NS = 1_700_000_000_000_000_000


def service(object_id: str, name: str, secret_ids: tuple[str, ...] = ()) -> Service:
    """Return a service of this name that uses these secrets."""
    secrets = [SecretReference(SecretID=secret_id) for secret_id in secret_ids]
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox", Secrets=secrets))
    return Service(id=object_id, spec=ServiceSpec(Name=name, TaskTemplate=template))


def task(object_id: str, owner: Service, slot: int = 1, node_id: str = "") -> Task:
    """Return a task of a service."""
    return Task(
        id=object_id,
        service_id=owner.id,
        service_name=owner.spec.Name,
        slot=slot,
        node_id=node_id,
        spec=owner.spec.TaskTemplate,
    )


def node(object_id: str, hostname: str) -> Node:
    """Return a node of this host name."""
    return Node(id=object_id, description=NodeDescription(Hostname=hostname))


def encode_entry(state: StoreState, *changes: Change[object], now_ns: int = NOW_NS) -> bytes:
    """Return the entry of some changes on top of a state."""
    builder = EntryBuilder(state, now_ns, EntryLimits(), FieldReader())
    for change in changes:
        builder.run(change)
    return builder.encode()


def apply_entry(state: StoreState, data: bytes, index: int) -> ApplyResult:
    """Apply an encoded entry to a state."""
    return apply(state, decode_command(data), index, FieldReader())


def state_after(
    *changes: Change[object], state: StoreState | None = None, index: int = 1
) -> StoreState:
    """Return the state after some changes."""
    base = empty_state() if state is None else state
    return apply_entry(base, encode_entry(base, *changes), index).state
