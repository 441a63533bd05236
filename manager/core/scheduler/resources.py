"""Resources that tasks reserve, and the rest that a node has free."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    NamedGenericResource,
    ResourceObject,
)
from api.types.tasks import TaskSpec


class Reservation(Struct, frozen=True):
    """A task's reservations; generic resources as numbers by kind, and by kind and name."""

    nano_cpus: int = 0
    memory_bytes: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    named: tuple[tuple[str, str], ...] = ()


NO_RESERVATION = Reservation()

_NO_RESOURCES: list[GenericResource] = []
"""Shared by all tasks without generic resources; never change it."""


def reservation_of(spec: TaskSpec) -> Reservation:
    """Return the reservations in a spec."""
    wanted = spec.Resources.Reservations if spec.Resources is not None else None
    if wanted is None:
        return NO_RESERVATION
    generic: dict[str, int] = {}
    named: list[tuple[str, str]] = []
    for resource in wanted.GenericResources:
        if resource.NamedResourceSpec is not None:
            named.append((resource.NamedResourceSpec.Kind, resource.NamedResourceSpec.Value))
            continue
        kind, count = _counted(resource)
        generic[kind] = generic.get(kind, 0) + count
    counts = tuple(sorted(generic.items()))
    return Reservation(wanted.NanoCPUs, wanted.MemoryBytes, counts, tuple(sorted(named)))


class AvailableResources:
    """A node's free resources. They can be negative if the node shrank below its tasks' needs."""

    __slots__ = ("_counts", "_names", "memory_bytes", "nano_cpus")

    def __init__(self, total: ResourceObject) -> None:
        self.nano_cpus = total.NanoCPUs
        self.memory_bytes = total.MemoryBytes
        self._counts: dict[str, int] = {}
        self._names: dict[str, list[str]] = {}
        for resource in total.GenericResources:
            self._put(resource)

    def has(self, demand: Reservation) -> bool:
        """Return whether the demand can be met."""
        return (
            demand.nano_cpus <= self.nano_cpus
            and demand.memory_bytes <= self.memory_bytes
            and all(name in self._names.get(kind, ()) for kind, name in demand.named)
            and all(
                count + sum(kind == other for other, _ in demand.named) <= self.count(kind)
                for kind, count in demand.generic
            )
        )

    def count(self, kind: str) -> int:
        """Return the free number of a generic resource."""
        return self._counts.get(kind, 0) + len(self._names.get(kind, ()))

    def claim(self, demand: Reservation) -> list[GenericResource]:
        """Reserve a demand; return the assigned generic resources."""
        self.nano_cpus -= demand.nano_cpus
        self.memory_bytes -= demand.memory_bytes
        if not demand.generic and not demand.named:
            return _NO_RESOURCES
        given = [
            GenericResource(NamedResourceSpec=NamedGenericResource(*each)) for each in demand.named
        ]
        for resource in given:
            self._take(resource)
        for kind, count in demand.generic:
            given += self._choose(kind, count)
        return given

    def reclaim(self, demand: Reservation, given: Iterable[GenericResource]) -> None:
        """Reserve the resources of a task that already has them."""
        self.nano_cpus -= demand.nano_cpus
        self.memory_bytes -= demand.memory_bytes
        for resource in given:
            self._take(resource)

    def release(self, demand: Reservation, given: Iterable[GenericResource]) -> None:
        """Release a task's resources."""
        self.nano_cpus += demand.nano_cpus
        self.memory_bytes += demand.memory_bytes
        for resource in given:
            self._put(resource)

    def _choose(self, kind: str, count: int) -> list[GenericResource]:
        """Reserve and return `count` generic resources of a kind, named ones first."""
        names = self._names.get(kind, [])
        named, self._names[kind] = names[:count], names[count:]
        chosen = [
            GenericResource(NamedResourceSpec=NamedGenericResource(kind, name)) for name in named
        ]
        rest = count - len(named)
        if rest:
            self._counts[kind] = self._counts.get(kind, 0) - rest
            chosen.append(GenericResource(DiscreteResourceSpec=DiscreteGenericResource(kind, rest)))
        return chosen

    def _put(self, resource: GenericResource) -> None:
        named = resource.NamedResourceSpec
        if named is not None:
            self._names.setdefault(named.Kind, []).append(named.Value)
        elif resource.DiscreteResourceSpec is not None:
            kind, count = _counted(resource)
            self._counts[kind] = self._counts.get(kind, 0) + count

    def _take(self, resource: GenericResource) -> None:
        named = resource.NamedResourceSpec
        if named is not None:
            names = self._names.get(named.Kind, [])
            if named.Value in names:
                names.remove(named.Value)
        elif resource.DiscreteResourceSpec is not None:
            kind, count = _counted(resource)
            self._counts[kind] = self._counts.get(kind, 0) - count


def _counted(resource: GenericResource) -> tuple[str, int]:
    if resource.NamedResourceSpec is not None:
        return resource.NamedResourceSpec.Kind, 1
    counted = resource.DiscreteResourceSpec
    return (counted.Kind, counted.Value) if counted is not None else ("", 0)
