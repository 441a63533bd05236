"""The stored objects of a cluster, and the form of a predicate over them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from msgspec import Struct, field

from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec


class StoredObjects(Struct, frozen=True, kw_only=True):
    """The specs of a cluster, as the API of every release returns them."""

    services: Sequence[ServiceSpec] = ()
    secrets: Sequence[SecretSpec] = ()
    swarm: SwarmSpec = field(default_factory=SwarmSpec)


Predicate = Callable[[StoredObjects], Iterable[str]]
"""Names the objects that a change can affect. If the specs cannot tell, it names the object."""


def services(is_affected: Callable[[ServiceSpec], bool]) -> Predicate:
    """Return a predicate that judges each service by its own spec."""
    return lambda stored: (spec.Name for spec in stored.services if is_affected(spec))


def no_object(_: StoredObjects) -> Iterable[str]:
    """Name nothing, for a change that does not depend on any stored spec.

    Such a change concerns a command's input or output, new objects, or a fault of a node.
    """
    return ()
