"""Fields that all objects of a cluster share (Engine API 1.56).

The cluster's types omit the same values as Go's `omitempty`, by msgspec's `omit_defaults`: zero,
"", false, an empty list or map, and None, which is Go's nil. So code reads plain values where older
types have UNSET, and equal specs compare as equal, however they were sent. A field that Go always
shows has a default factory other than `list` and `dict`.
Durations are nanoseconds; times are RFC 3339 with nanoseconds.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct, field

from process.times import ZERO_TIME

Natural = Annotated[int, Meta(ge=0)]
"""Go's unsigned integers: a negative number is refused by the decoder."""


def no_labels() -> dict[str, str]:
    """Return empty labels. As a default factory, this makes the field appear as {}."""
    return {}


def always_null() -> None:
    """Return None. As a default factory, this makes the field appear as null."""
    return


class ObjectVersion(Struct, frozen=True, omit_defaults=True):
    """The index of the state change that last wrote an object; an update must name it."""

    Index: Natural = 0


class ClusterObject(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Id, version and times of every stored object."""

    ID: str = field(default_factory=str)
    Version: ObjectVersion = field(default_factory=ObjectVersion)
    CreatedAt: str = field(default_factory=lambda: ZERO_TIME)
    UpdatedAt: str = field(default_factory=lambda: ZERO_TIME)


class Annotations(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user's name and labels for an object."""

    Name: str = ""
    Labels: dict[str, str] = field(default_factory=no_labels)


class Driver(Struct, frozen=True, omit_defaults=True):
    """A driver with its options: of networks, of addresses, of logs, of secrets, of templates."""

    Name: str = ""
    Options: dict[str, str] = field(default_factory=dict)


class IDResponse(Struct, frozen=True):
    """The response to the creation of a secret or config."""

    ID: str
