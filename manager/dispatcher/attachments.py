"""Attach standalone containers to swarm networks. An attachment is a task without a service."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from manager.state.core.query import Rows
from manager.state.core.tables import NETWORKS, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.network import Network
from manager.state.objects.task import Task
from manager.state.refs import resolve
from manager.state.replicated_store import ReplicatedStore
from skep.api.addresses import AddressOutside, Subnet, get_ip_version
from skep.api.cluster_errors import FailedPrecondition
from skep.api.errors import Forbidden, Unavailable
from skep.api.ids import new_object_id
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.tasks import NetworkAttachmentSpec, RuntimeType, TaskSpec, TaskState, TaskStatus
from skep.process.clock import Clock
from skep.process.times import to_api_time

_ALLOCATION_TIMEOUT_S = 10.0

AttachmentKey = tuple[str, str]
"""A container id and a network id."""


class NotAttachable(Forbidden):
    """The network was not created with `--attachable`, so only services may use it."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"Could not attach to network {name}: rpc error: code = PermissionDenied desc = "
            f"network {name} not manually attachable"
        )


@dataclass(frozen=True, slots=True)
class AttachmentRequest:
    """A request to attach: the network's name or id, DNS names, and optional addresses."""

    network: str
    names: Sequence[str]
    addresses: Sequence[str] = ()


async def attach(
    store: ReplicatedStore,
    clock: Clock,
    node_id: str,
    container_id: str,
    request: AttachmentRequest,
) -> tuple[Network, list[str]]:
    """Attach a container; return the network and the container's addresses, in CIDR form.

    Errors:  NoSuchNetwork, AmbiguousRef, NotAttachable, AddressOutside; FailedPrecondition with the
             reason that no address is available.
    """
    task_id = new_object_id()

    def change(tx: Transaction) -> str:
        network = resolve(NETWORKS, tx.networks, request.network)
        if not network.spec.Attachable:
            raise NotAttachable(network.spec.Name)
        _check_addresses(network, request.addresses)
        existing = _find_attachment(tx.tasks, node_id, (container_id, network.id))
        if existing is not None:
            spec = existing.spec.NetworkAttachmentSpec
            if spec is not None and spec.Addresses == [*request.addresses]:
                _set_aliases(tx, existing, [*request.names])
                return existing.id
            tx.tasks.remove(existing.id)
        tx.tasks.create(
            _new_attachment_task(task_id, tx.now_ns, node_id, container_id, network.id, request)
        )
        return task_id

    with store.watch(WatchFilter(TASKS)) as changes:
        attachment_id = await store.update(change)
        deadline_s = clock.now_s() + _ALLOCATION_TIMEOUT_S
        while True:
            view = store.view()
            task = view.tasks.get(attachment_id)
            if task is None or clock.now_s() > deadline_s:
                raise Unavailable(f"the attachment to network {request.network} was not allocated")
            if task.status.Err:
                await store.update(lambda tx: _remove_if_exists(tx, attachment_id))
                raise FailedPrecondition(task.status.Err)
            if task.status.State is TaskState.RUNNING:
                network = resolve(NETWORKS, view.networks, task.networks[0].network_id)
                return network, task.networks[0].addresses
            await anext(changes)


async def prune_attachments(
    store: ReplicatedStore, node_id: str, in_use: Collection[AttachmentKey]
) -> None:
    """Delete a node's attachment tasks, except for the attachments in `in_use`."""

    def change(tx: Transaction) -> None:
        for task in list(tx.tasks.by(node=node_id)):
            spec = task.spec.NetworkAttachmentSpec
            if task.service_id or spec is None:
                continue
            keys = {(spec.ContainerID, attachment.network_id) for attachment in task.networks}
            if keys.isdisjoint(in_use):
                tx.tasks.remove(task.id)

    if any(not task.service_id for task in store.view().tasks.by(node=node_id)):
        await store.update(change)


def _check_addresses(network: Network, addresses: Sequence[str]) -> None:
    """Reject addresses outside the network's subnets. Errors: AddressOutside, InvalidArgument."""
    if network.ipam is None:  # the node assigns the addresses
        return
    subnets = [Subnet(pool.Subnet) for pool in network.ipam.Configs]
    for address in addresses:
        same_family = [subnet for subnet in subnets if get_ip_version(address) == subnet.version]
        if not any(subnet.is_assignable(address) for subnet in same_family):
            raise AddressOutside(address, ", ".join(str(subnet.network) for subnet in subnets))


def _set_aliases(tx: Transaction, task: Task, aliases: list[str]) -> None:
    """Replace an attachment's DNS aliases, keeping its addresses."""
    if all(attachment.Aliases == aliases for attachment in task.spec.Networks):
        return
    spec = replace(
        task.spec,
        Networks=[replace(attachment, Aliases=aliases) for attachment in task.spec.Networks],
    )
    networks = [replace(attachment, aliases=aliases) for attachment in task.networks]
    tx.tasks.update(replace(task, spec=spec, networks=networks))


def _remove_if_exists(tx: Transaction, task_id: str) -> None:
    if task_id in tx.tasks:
        tx.tasks.remove(task_id)


def _find_attachment(tasks: Rows[Task], node_id: str, key: AttachmentKey) -> Task | None:
    container_id, network_id = key
    for task in tasks.by(node=node_id):
        spec = task.spec.NetworkAttachmentSpec
        is_same_container = spec is not None and spec.ContainerID == container_id
        if is_same_container and any(
            attachment.Target == network_id for attachment in task.spec.Networks
        ):
            return task
    return None


def _new_attachment_task(
    task_id: str,
    now_ns: int,
    node_id: str,
    container_id: str,
    network_id: str,
    request: AttachmentRequest,
) -> Task:
    return Task(
        id=task_id,
        node_id=node_id,
        spec=TaskSpec(
            Runtime=RuntimeType.ATTACHMENT.value,
            NetworkAttachmentSpec=NetworkAttachmentSpec(container_id, [*request.addresses]),
            Networks=[NetworkAttachmentConfig(Target=network_id, Aliases=[*request.names])],
        ),
        desired_state=TaskState.RUNNING,
        status=TaskStatus(Timestamp=to_api_time(now_ns), State=TaskState.NEW, Message="created"),
    )
