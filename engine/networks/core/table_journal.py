"""Record the nft scripts that were applied, so that any table can be restored.

The journal parses the commands that nft_batch.py generates. It keeps each table's latest definition
and current elements, so its size depends on the table's content, not on its history. Other commands
are stored verbatim and replayed in order.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, KeysView
from dataclasses import dataclass, field
from typing import NamedTuple

from engine.networks.core.nft_batch import delete_table_script

_COMMAND = re.compile(r"(?:(\w+) )?(\w+) (inet|ip|ip6|bridge|netdev|arp) (\S+) ?(.*)", re.S)


class TableName(NamedTuple):
    """The family and the name of an nftables table."""

    family: str
    name: str

    def __str__(self) -> str:
        return f"{self.family} {self.name}"


@dataclass(slots=True)
class _Table:
    """A recorded table: the commands to replay, and the elements of each set, indexed by key."""

    commands: list[str] = field(default_factory=list)
    elements: dict[str, dict[str, str]] = field(default_factory=dict)
    is_adopted: bool = False


class TableJournal:
    """The content of every table that a script has defined or deleted. Not thread-safe."""

    def __init__(self) -> None:
        self._tables: dict[TableName, _Table | None] = {}

    @property
    def tables(self) -> KeysView[TableName]:
        """The known tables, including the deleted ones."""
        return self._tables.keys()

    def should_exist(self, name: TableName) -> bool:
        """Return whether a table was defined, and not deleted since."""
        return self._tables.get(name) is not None

    def adopt(self, name: TableName, listing: str) -> None:
        """Record a table left by a previous daemon process, given its `nft list table` output."""
        self._tables[name] = _Table([listing], is_adopted=True)

    def record(self, script: str) -> None:
        """Record an applied script. Changes to a table with no recorded definition are ignored."""
        for command in _split_commands(script):
            match = _COMMAND.fullmatch(command)
            if match is None:
                raise ValueError(f"the nft command names no family and table: {command[:80]}")
            verb, kind, family, table_name, rest = match.groups()
            name = TableName(family, table_name)
            table = self._tables.get(name)
            if (verb, kind) == ("delete", "table"):
                self._tables[name] = None
            elif kind == "table" and rest:
                table = self._tables[name] = table or _Table()
                table.commands.append(command)
            elif table is not None and kind != "table":
                _record_change(table, verb, kind, rest, command)

    def restore_script(self, name: TableName) -> str:
        """Return the script that restores a known table to its recorded content, or deletes it."""
        table = self._tables[name] or _Table()
        elements = (
            f"add element {name} {set_name} {{ {', '.join(by_key.values())} }}"
            for set_name, by_key in table.elements.items()
            if by_key
        )
        return "\n".join([delete_table_script(name.name, name.family), *table.commands, *elements])


def _record_change(table: _Table, verb: str, kind: str, rest: str, command: str) -> None:
    if kind == "element" and not table.is_adopted:
        set_name, _, listed = rest.partition(" ")
        by_key = table.elements.setdefault(set_name, {})
        for element in listed.strip("{ }").split(", "):
            key = element.partition(" : ")[0]
            if verb == "delete":
                by_key.pop(key, None)
            else:
                by_key[key] = element
    elif verb == "flush" and kind in {"set", "map"} and not table.is_adopted:
        table.elements.pop(rest, None)
    else:
        table.commands.append(command)


def _split_commands(script: str) -> Iterator[str]:
    """Yield the commands of a script. A command spans lines until its braces are balanced."""
    lines: list[str] = []
    depth = 0
    for line in script.splitlines():
        lines.append(line)
        depth += line.count("{") - line.count("}")
        if not depth:
            if command := "\n".join(lines).strip():
                yield command
            lines.clear()
