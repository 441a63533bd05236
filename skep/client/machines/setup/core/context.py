"""Choose the Docker context of a new cluster."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from skep.api.errors import Conflict, InvalidArgument

_NAME: Final = re.compile(r"(?!default$)[a-zA-Z0-9][a-zA-Z0-9_.+-]+")  # Docker's rule


class ContextPlan(Struct, frozen=True, kw_only=True):
    """The context to write. `replaces` is the current context, if this one takes its place."""

    name: str
    address: str
    is_new: bool
    replaces: str = ""

    def describe(self) -> Iterator[str]:
        """Yield the lines of the plan."""
        if self.is_new:
            yield f'create the Docker context "{self.name}" for {self.address}'
        if self.replaces:
            yield f'make "{self.name}" the current context, in place of "{self.replaces}"'


def plan_context(
    address: str,
    hostname: str,
    *,
    wanted_name: str,
    existing: Mapping[str, str],
    current: str,
    variables: Mapping[str, str],
    should_switch: bool,
) -> ContextPlan:
    """Return the context for a daemon's address. `existing` has the address of each context.

    Errors:  InvalidArgument for a bad name; Conflict if the name is taken, or if a variable would
             send the next command to another daemon.
    """
    if wanted_name and not _NAME.fullmatch(wanted_name):
        raise InvalidArgument(
            f"{wanted_name!r} cannot name a context: write two or more letters, digits and "
            '_ . + -, other than "default"'
        )
    if existing.get(wanted_name, address) != address:
        raise Conflict(
            f'the context "{wanted_name}" leads to another daemon: give --context another name, '
            f"or run `docker context rm {wanted_name}`"
        )
    name = wanted_name or _choose_name(address, hostname, existing, current)
    for variable, value in (("DOCKER_HOST", address), ("DOCKER_CONTEXT", name)):
        if should_switch and variables.get(variable, "") not in ("", value):
            raise Conflict(
                f"{variable} is set, so your next commands would not reach the new cluster: run "
                f"`unset {variable}`, or add --no-switch and then use `--context {name}`"
            )
    replaces = current if should_switch and current != name else ""
    return ContextPlan(name=name, address=address, is_new=name not in existing, replaces=replaces)


def _choose_name(address: str, hostname: str, existing: Mapping[str, str], current: str) -> str:
    if names := [name for name in (current, *existing) if existing.get(name) == address]:
        return names[0]
    base = hostname if _NAME.fullmatch(hostname) else "skep"
    numbered = (f"{base}-{number}" for number in itertools.count(2))
    return next(name for name in itertools.chain([base], numbered) if name not in existing)
