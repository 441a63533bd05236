"""Remove a swarm-scoped network."""

from __future__ import annotations

from manager.allocator.core.vips import is_on_ingress
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.task import Task
from manager.state.queries.specs_in_use import specs_in_use
from manager.state.refs import resolve
from skep.api.cluster_errors import IngressUsed, NetworkUsed
from skep.api.types.tasks import TaskState


async def remove_network(env: ClusterEnv, ref: str) -> None:
    """Remove a network that no service, running task or unfinished update needs.

    Errors:  NoSuchNetwork, AmbiguousRef, NetworkUsed, IngressUsed.
    """
    await env.store.update(lambda tx: delete_network(tx, resolve(NETWORKS, tx.networks, ref)))


def delete_network(tx: Transaction, network: Network) -> None:
    """Remove a network in a transaction. Errors: NetworkUsed, IngressUsed."""
    for service in tx.services:
        for spec in specs_in_use(tx, service):
            if network.spec.Ingress and is_on_ingress(spec):
                raise IngressUsed(service.id)
            attachments = (*spec.TaskTemplate.Networks, *spec.Networks)
            if any(attachment.Target == network.id for attachment in attachments):
                raise NetworkUsed(network.id, "service", service.id)
    for task in tx.tasks.by(network=network.id):
        if _needs_network(task, tx):
            raise NetworkUsed(network.id, "task", task.id)
    tx.networks.remove(network.id)


def _needs_network(task: Task, tx: Transaction) -> bool:
    """Return whether a task still needs the network; tasks of removed services do not."""
    if task.one_off is not None:  # it must not block a prune, and is stopped instead
        return False
    if task.status.State > TaskState.RUNNING or task.desired_state > TaskState.COMPLETE:
        return False
    service = tx.services.get(task.service_id) if task.service_id else None
    return service is None or not service.is_removed
