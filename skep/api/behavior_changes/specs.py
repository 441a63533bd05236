"""Readers of a stored service's spec, which the predicates of all releases share."""

from __future__ import annotations

from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec, UpdateOrder


def get_container(spec: ServiceSpec) -> ContainerSpec:
    """Return a service's container spec, which is empty for a plugin's service."""
    return spec.TaskTemplate.ContainerSpec or ContainerSpec()


def get_stack(spec: ServiceSpec) -> str:
    """Return the name of a service's stack, or ""."""
    return spec.Labels.get(NAMESPACE_LABEL, "")


def is_job(spec: ServiceSpec) -> bool:
    """Return whether a service's tasks run to completion."""
    return spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None


def starts_first(spec: ServiceSpec) -> bool:
    """Return whether a service's spec asks for the update order `start-first`."""
    return spec.UpdateConfig is not None and spec.UpdateConfig.Order == UpdateOrder.START_FIRST


def list_networks(spec: ServiceSpec) -> list[str]:
    """Return the networks that a service is attached to."""
    return [network.Target for network in spec.TaskTemplate.Networks or spec.Networks]
