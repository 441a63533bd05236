"""Flags of a Dockerfile instruction: `--name=value` before its arguments."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from engine.builder.dockerfile.errors import suggest
from skep.api.errors import InvalidArgument


@dataclass(frozen=True, slots=True, kw_only=True)
class FlagSpec:
    """The flags that an instruction accepts: single-valued, repeatable and boolean."""

    strings: Collection[str] = ()
    lists: Collection[str] = ()
    booleans: Collection[str] = ()


@dataclass(frozen=True, slots=True)
class Flags:
    """The parsed flags of an instruction."""

    values: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def get(self, name: str) -> str:
        """Return a flag's value, "" if it is missing."""
        return self.values.get(name, ("",))[0]

    def get_all(self, name: str) -> tuple[str, ...]:
        """Return all values of a repeatable flag."""
        return self.values.get(name, ())

    def get_bool(self, name: str) -> bool | None:
        """Return the value of a boolean flag, None if it is missing."""
        return self.get(name) == "true" if name in self.values else None


def parse_flags(words: Sequence[str], spec: FlagSpec) -> Flags:
    """Parse words of the form `--name=value`.

    Errors:  InvalidArgument for a flag that is unknown, repeated or without its value.
    """
    values: dict[str, tuple[str, ...]] = {}
    for word in words:
        name, equals, value = word[2:].partition("=")
        if name in spec.lists:
            values[name] = (*values.get(name, ()), value)
        elif name not in spec.strings and name not in spec.booleans:
            names = [*spec.strings, *spec.lists, *spec.booleans]
            raise InvalidArgument(f"unknown flag: --{name[:64]}{suggest(name, names)}")
        elif name in values:
            raise InvalidArgument(f"duplicate flag specified: --{name}")
        elif name in spec.booleans:
            values[name] = (_parse_bool(name, value if equals else "true"),)
            continue
        else:
            values[name] = (value,)
        if not equals:
            raise InvalidArgument(f"missing a value on flag: --{name}")
    return Flags(values)


def _parse_bool(name: str, value: str) -> str:
    if not value:
        raise InvalidArgument(f"missing a value on flag: --{name}")
    if value.lower() not in {"true", "false"}:
        raise InvalidArgument(f"expecting boolean value for flag --{name}, not: {value[:64]}")
    return value.lower()
