"""Resources that tasks reserve, and the resources that remain available on a node."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from skep.api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    NamedGenericResource,
    ResourceObject,
)
from skep.api.types.tasks import TaskSpec


class Reservation(Struct, frozen=True):
    """The resources that a task reserves.

    generic:  discrete generic resources, as (kind, count) pairs.
    named:    named generic resources, as (kind, name) pairs.
    """

    nano_cpus: int = 0
    memory_bytes: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    named: tuple[tuple[str, str], ...] = ()


NO_RESERVATION = Reservation()

_NO_RESOURCES: list[GenericResource] = []
"""Shared by all tasks without generic resources; never change it."""


def get_reservation(spec: TaskSpec) -> Reservation:
    """Return the reservations in a spec."""
    reservations = spec.Resources.Reservations if spec.Resources is not None else None
    if reservations is None:
        return NO_RESERVATION
    generic: dict[str, int] = {}
    named: list[tuple[str, str]] = []
    for resource in reservations.GenericResources:
        if resource.NamedResourceSpec is not None:
            named.append((resource.NamedResourceSpec.Kind, resource.NamedResourceSpec.Value))
            continue
        kind, count = _kind_and_count(resource)
        generic[kind] = generic.get(kind, 0) + count
    counts = tuple(sorted(generic.items()))
    return Reservation(
        reservations.NanoCPUs, reservations.MemoryBytes, counts, tuple(sorted(named))
    )


class AvailableResources:
    """A node's free resources. They can be negative if the node has shrunk."""

    __slots__ = ("_counts", "_names", "memory_bytes", "nano_cpus")

    def __init__(self, total: ResourceObject) -> None:
        self.nano_cpus = total.NanoCPUs
        self.memory_bytes = total.MemoryBytes
        self._counts: dict[str, int] = {}
        self._names: dict[str, list[str]] = {}
        for resource in total.GenericResources:
            self._add(resource)

    def can_fit(self, reservation: Reservation) -> bool:
        """Return whether the reservation fits."""
        return (
            reservation.nano_cpus <= self.nano_cpus
            and reservation.memory_bytes <= self.memory_bytes
            and all(name in self._names.get(kind, ()) for kind, name in reservation.named)
            and all(
                count + sum(kind == other for other, _ in reservation.named) <= self.count(kind)
                for kind, count in reservation.generic
            )
        )

    def count(self, kind: str) -> int:
        """Return the available count of a kind of generic resource."""
        return self._counts.get(kind, 0) + len(self._names.get(kind, ()))

    def claim(self, reservation: Reservation) -> list[GenericResource]:
        """Reserve resources; return the assigned generic resources."""
        self.nano_cpus -= reservation.nano_cpus
        self.memory_bytes -= reservation.memory_bytes
        if not reservation.generic and not reservation.named:
            return _NO_RESOURCES
        resources = [
            GenericResource(NamedResourceSpec=NamedGenericResource(*pair))
            for pair in reservation.named
        ]
        for resource in resources:
            self._subtract(resource)
        for kind, count in reservation.generic:
            resources += self._claim_by_kind(kind, count)
        return resources

    def reclaim(self, reservation: Reservation, resources: Iterable[GenericResource]) -> None:
        """Reserve resources again for a task whose generic resources are already assigned."""
        self.nano_cpus -= reservation.nano_cpus
        self.memory_bytes -= reservation.memory_bytes
        for resource in resources:
            self._subtract(resource)

    def release(self, reservation: Reservation, resources: Iterable[GenericResource]) -> None:
        """Release a task's resources."""
        self.nano_cpus += reservation.nano_cpus
        self.memory_bytes += reservation.memory_bytes
        for resource in resources:
            self._add(resource)

    def _claim_by_kind(self, kind: str, count: int) -> list[GenericResource]:
        """Reserve and return `count` generic resources of a kind, named ones first."""
        names = self._names.get(kind, [])
        named, self._names[kind] = names[:count], names[count:]
        selected = [
            GenericResource(NamedResourceSpec=NamedGenericResource(kind, name)) for name in named
        ]
        remaining = count - len(named)
        if remaining:
            self._counts[kind] = self._counts.get(kind, 0) - remaining
            selected.append(
                GenericResource(DiscreteResourceSpec=DiscreteGenericResource(kind, remaining))
            )
        return selected

    def _add(self, resource: GenericResource) -> None:
        named = resource.NamedResourceSpec
        if named is not None:
            self._names.setdefault(named.Kind, []).append(named.Value)
        elif resource.DiscreteResourceSpec is not None:
            kind, count = _kind_and_count(resource)
            self._counts[kind] = self._counts.get(kind, 0) + count

    def _subtract(self, resource: GenericResource) -> None:
        named = resource.NamedResourceSpec
        if named is not None:
            names = self._names.get(named.Kind, [])
            if named.Value in names:
                names.remove(named.Value)
        elif resource.DiscreteResourceSpec is not None:
            kind, count = _kind_and_count(resource)
            self._counts[kind] = self._counts.get(kind, 0) - count


def _kind_and_count(resource: GenericResource) -> tuple[str, int]:
    if resource.NamedResourceSpec is not None:
        return resource.NamedResourceSpec.Kind, 1
    discrete = resource.DiscreteResourceSpec
    return (discrete.Kind, discrete.Value) if discrete is not None else ("", 0)
