"""Generic resources of a node: `gpu=2`, or `gpu=UUID1` for each item.

Source:  `node-generic-resources` in Docker's daemon.json.
"""

from __future__ import annotations

from collections.abc import Iterable

from api.errors import InvalidArgument
from api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    NamedGenericResource,
)


def parse_generic_resources(texts: Iterable[str]) -> tuple[GenericResource, ...]:
    """Parse generic resources; each text may have several, separated by commas.

    Errors:  InvalidArgument for a text that is not KIND=VALUE, an invalid number, a kind that is
             both counted and named, or counted twice, and a duplicate name.
    """
    resources: dict[tuple[str, str], GenericResource] = {}
    for text in ",".join(texts).split(","):
        if not text:
            continue
        kind, separator, value = text.partition("=")
        if not (kind and separator and value):
            raise InvalidArgument(f"could not parse GenericResource: '{text}' is not KIND=VALUE")
        is_discrete = value.lstrip("-").isdecimal()
        if any(other == kind and (is_discrete or not name) for other, name in resources):
            raise InvalidArgument(
                f"could not parse GenericResource: '{kind}' is both counted and named, or counted "
                "twice"
            )
        key = (kind, "" if is_discrete else value)
        if key in resources:
            raise InvalidArgument(f"could not parse GenericResource: '{text}' is there twice")
        resources[key] = (
            _discrete_resource(kind, int(value)) if is_discrete else _named_resource(kind, value)
        )
    return tuple(resources.values())


def _discrete_resource(kind: str, count: int) -> GenericResource:
    if count < 0:
        raise InvalidArgument(f"could not parse GenericResource: '{kind}={count}' is negative")
    return GenericResource(DiscreteResourceSpec=DiscreteGenericResource(Kind=kind, Value=count))


def _named_resource(kind: str, name: str) -> GenericResource:
    return GenericResource(NamedResourceSpec=NamedGenericResource(Kind=kind, Value=name))
