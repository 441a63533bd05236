"""Flags of a Dockerfile instruction: `--name=value` before its arguments."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from api.errors import InvalidArgument
from engine.builder.dockerfile.suggest import suggest


@dataclass(frozen=True, slots=True, kw_only=True)
class FlagNames:
    """The flags of an instruction: with one value, with several, and switches."""

    texts: Collection[str] = ()
    lists: Collection[str] = ()
    switches: Collection[str] = ()


@dataclass(frozen=True, slots=True)
class Flags:
    """The values of the given flags."""

    values: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def text(self, name: str) -> str:
        """Return a flag's value, "" if it is missing."""
        return self.values.get(name, ("",))[0]

    def texts(self, name: str) -> tuple[str, ...]:
        """Return all values of a repeatable flag."""
        return self.values.get(name, ())

    def switch(self, name: str) -> bool | None:
        """Return the value of a switch, None if it is missing."""
        return self.text(name) == "true" if name in self.values else None


def read_flags(words: Sequence[str], known: FlagNames) -> Flags:
    """Return the values of `--name=value` words.

    Errors:  InvalidArgument for a flag that is unknown, repeated or without its value.
    """
    values: dict[str, tuple[str, ...]] = {}
    for word in words:
        name, equals, value = word[2:].partition("=")
        if name in known.lists:
            values[name] = (*values.get(name, ()), value)
        elif name not in known.texts and name not in known.switches:
            names = [*known.texts, *known.lists, *known.switches]
            raise InvalidArgument(f"unknown flag: --{name[:64]}{suggest(name, names)}")
        elif name in values:
            raise InvalidArgument(f"duplicate flag specified: --{name}")
        elif name in known.switches:
            values[name] = (_switch(name, value if equals else "true"),)
            continue
        else:
            values[name] = (value,)
        if not equals:
            raise InvalidArgument(f"missing a value on flag: --{name}")
    return Flags(values)


def _switch(name: str, value: str) -> str:
    if not value:
        raise InvalidArgument(f"missing a value on flag: --{name}")
    if value.lower() not in {"true", "false"}:
        raise InvalidArgument(f"expecting boolean value for flag --{name}, not: {value[:64]}")
    return value.lower()
