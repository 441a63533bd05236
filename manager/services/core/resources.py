"""Validate resources of tasks: CPUs, memory, swap, processes, generic resources."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.types.resources import GenericResource, ResourceRequirements

MIN_NANO_CPUS = 10**6
MIN_MEMORY_BYTES = 4 << 20


def check_resources(resources: ResourceRequirements | None) -> None:
    """Reject resources with which no container could run. Errors: InvalidSpec."""
    if resources is None:
        return
    for part in (resources.Limits, resources.Reservations):
        if part is not None:
            _check_amounts(part.NanoCPUs, part.MemoryBytes)
    if resources.Limits is not None and resources.Limits.Pids < 0:
        raise InvalidSpec(f"invalid pids limit {resources.Limits.Pids}: Must not be negative")
    if resources.Reservations is not None:
        for resource in resources.Reservations.GenericResources:
            _check_generic(resource)
    _check_swap(resources)


def _check_amounts(nano_cpus: int, memory_bytes: int) -> None:
    if nano_cpus and nano_cpus < MIN_NANO_CPUS:
        raise InvalidSpec(
            f"invalid cpu value {_format_number(nano_cpus / 10**9)}: "
            f"Must be at least {_format_number(MIN_NANO_CPUS / 10**9)}"
        )
    if memory_bytes and memory_bytes < MIN_MEMORY_BYTES:
        raise InvalidSpec(f"invalid memory value {memory_bytes}: Must be at least 4MiB")


def _format_number(number: float) -> str:
    return repr(number).removesuffix(".0")


def _check_swap(resources: ResourceRequirements) -> None:
    if resources.SwapBytes is not None:
        if resources.SwapBytes < -1:
            raise InvalidSpec(f"invalid swap value {resources.SwapBytes}: Must be at least -1")
        if resources.Limits is None or not resources.Limits.MemoryBytes:
            raise InvalidSpec("a swap limit can only be used together with a memory limit")
    swappiness = resources.MemorySwappiness
    if swappiness is not None and not -1 <= swappiness <= 100:
        raise InvalidSpec(f"invalid memory swappiness {swappiness}: Must be from -1 to 100")


def _check_generic(resource: GenericResource) -> None:
    named = resource.NamedResourceSpec
    if named is not None:
        if not named.Kind or not named.Value:
            raise InvalidSpec("a generic resource by name needs a kind and a name")
        return
    discrete = resource.DiscreteResourceSpec
    if discrete is None or not discrete.Kind:
        raise InvalidSpec("a generic resource needs a kind and a number")
    if discrete.Value <= 0:
        raise InvalidSpec(f"generic resource {discrete.Kind}: the number must be positive")
