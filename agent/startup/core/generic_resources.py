"""Parse a node's generic resources: discrete (`gpu=2`) or named (`gpu=UUID1,gpu=UUID2`).

Source:  `node-generic-resources` in Docker's daemon.json.
"""

from __future__ import annotations

from collections.abc import Iterable

from skep.api.errors import InvalidArgument
from skep.api.types.resources import DiscreteGenericResource, GenericResource, NamedGenericResource


def parse_generic_resources(entries: Iterable[str]) -> tuple[GenericResource, ...]:
    """Parse generic resources; each entry may hold several, separated by commas.

    Errors:  InvalidArgument for an item that is not KIND=VALUE, a negative count, a duplicate
             name or count, or a kind that is both discrete and named.
    """
    # Keyed by (kind, name); the name is "" for a discrete resource.
    resources: dict[tuple[str, str], GenericResource] = {}
    for item in ",".join(entries).split(","):
        if not item:
            continue
        kind, separator, value = item.partition("=")
        if not (kind and separator and value):
            raise InvalidArgument(f"could not parse GenericResource: '{item}' is not KIND=VALUE")
        is_discrete = value.lstrip("-").isdecimal()
        if any(other_kind == kind and (is_discrete or not name) for other_kind, name in resources):
            raise InvalidArgument(
                f"could not parse GenericResource: '{kind}' is both counted and named, or counted "
                "twice"
            )
        key = (kind, "" if is_discrete else value)
        if key in resources:
            raise InvalidArgument(f"could not parse GenericResource: '{item}' is specified twice")
        resources[key] = _build_resource(kind, int(value) if is_discrete else value)
    return tuple(resources.values())


def _build_resource(kind: str, value: int | str) -> GenericResource:
    if isinstance(value, str):
        return GenericResource(NamedResourceSpec=NamedGenericResource(Kind=kind, Value=value))
    if value < 0:
        raise InvalidArgument(f"could not parse GenericResource: '{kind}={value}' is negative")
    return GenericResource(DiscreteResourceSpec=DiscreteGenericResource(Kind=kind, Value=value))
