"""Resources that tasks request and nodes provide (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct, field

NANO_CPUS_PER_CPU = 10**9


class NamedGenericResource(Struct, frozen=True, omit_defaults=True):
    """A single named item, such as a GPU by its UUID."""

    Kind: str = ""
    Value: str = ""


class DiscreteGenericResource(Struct, frozen=True, omit_defaults=True):
    """A countable resource of interchangeable units."""

    Kind: str = ""
    Value: int = 0


class GenericResource(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An operator-defined resource. Exactly one field is set."""

    NamedResourceSpec: NamedGenericResource | None = None
    DiscreteResourceSpec: DiscreteGenericResource | None = None


class ResourceObject(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The resources that a node provides or a task reserves."""

    NanoCPUs: int = 0
    MemoryBytes: int = 0
    GenericResources: list[GenericResource] = field(default_factory=list)


class Limit(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A task's limits; 0 for none."""

    NanoCPUs: int = 0
    MemoryBytes: int = 0
    Pids: int = 0


class ResourceRequirements(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The limits and reservations of each task. A SwapBytes of -1 means unlimited swap."""

    Limits: Limit | None = None
    Reservations: ResourceObject | None = None
    SwapBytes: int | None = None
    MemorySwappiness: int | None = None
