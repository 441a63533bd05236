"""Fields that all objects of a cluster share (Engine API 1.56).

Swarm types use msgspec's `omit_defaults` to omit the same values as Go's `omitempty`: zero, "",
false, an empty list or map, and None (Go's nil). Unlike the engine's types they need no UNSET, and
equivalent specs compare equal however they were encoded. A field that Go always emits gets a
default factory other than `list` or `dict`, which stops msgspec from omitting it.
Durations are nanoseconds; times are RFC 3339 with nanoseconds.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct, field

from skep.process.times import ZERO_TIME

Uint = Annotated[int, Meta(ge=0)]
"""Go's unsigned integers: a negative number is refused by the decoder."""


def empty_labels() -> dict[str, str]:
    """Return empty labels. As a default factory, this makes the field appear as {}."""
    return {}


def always_null() -> None:
    """Return None. As a default factory, this makes the field appear as null."""
    return


class ObjectVersion(Struct, frozen=True, omit_defaults=True):
    """An object's version, which updates must specify for optimistic concurrency control."""

    Index: Uint = 0


class ClusterObject(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The id, version and timestamps that every swarm object has."""

    ID: str = field(default_factory=str)
    Version: ObjectVersion = field(default_factory=ObjectVersion)
    CreatedAt: str = field(default_factory=lambda: ZERO_TIME)
    UpdatedAt: str = field(default_factory=lambda: ZERO_TIME)


class Annotations(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user's name and labels for an object."""

    Name: str = ""
    Labels: dict[str, str] = field(default_factory=empty_labels)


class Driver(Struct, frozen=True, omit_defaults=True):
    """A network, IPAM, log, secret or templating driver, with its options."""

    Name: str = ""
    Options: dict[str, str] = field(default_factory=dict)


class IDResponse(Struct, frozen=True):
    """The response to the creation of a secret or config."""

    ID: str
