"""Mark new tasks that need a newer node because of one of their secrets or networks."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from skep.api.labels.tasks import WIRE_VERSION_LABEL
from skep.api.node_networks import NETWORK_DRIVERS_LABEL, is_node_local
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import is_leased

_SECRET_KINDS: Final[Mapping[Callable[[SecretSpec], bool], int]] = {is_leased: 2}
"""Tests for the kinds of secrets that older nodes cannot use, with the wire version they need."""
_NODE_LOCAL_NETWORK_VERSION: Final = 2


def with_wire_version(tx: Transaction, task: Task) -> Task:
    """Return a task with the wire version that its secrets and networks need, for the scheduler.

    It also gets the names of its network drivers.
    """
    container = task.spec.ContainerSpec
    if container is None or not (container.Secrets or task.spec.Networks):
        return task
    versions = [
        version
        for reference in container.Secrets
        if (secret := tx.secrets.get(reference.SecretID)) is not None
        for is_kind, version in _SECRET_KINDS.items()
        if is_kind(secret.spec)
    ]
    networks = (tx.networks.get(config.Target) for config in task.spec.Networks)
    drivers = {
        network.driver_state.Name for network in networks if network and is_node_local(network.spec)
    }
    if drivers:
        versions.append(_NODE_LOCAL_NETWORK_VERSION)
    if not versions:
        return task
    labels = {**task.service_labels, WIRE_VERSION_LABEL: str(max(versions))}
    if drivers:
        labels[NETWORK_DRIVERS_LABEL] = " ".join(sorted(drivers))
    return replace(task, service_labels=labels)
