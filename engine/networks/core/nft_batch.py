"""Build nft scripts that update or replace a table. Each script runs as one transaction."""

from __future__ import annotations

INET, BRIDGE = "inet", "bridge"


def delete_table_script(table: str, family: str = INET) -> str:
    """Return the commands that remove a table, whether it exists or not."""
    return f"add table {family} {table}\ndelete table {family} {table}"


def replace_table_script(table: str, content: str, *commands: str, family: str = INET) -> str:
    """Return the script that recreates a table with `content` and then runs `commands`."""
    parts = (delete_table_script(table, family), f"table {family} {table} {{{content}}}", *commands)
    return "\n".join(part for part in parts if part)


def parse_target(target: str) -> tuple[str, int]:
    """Return the address and the port of a DNAT target, which nft writes as `ADDRESS . PORT`."""
    address, _, port = target.partition(" . ")
    return address, int(port)


class NftBatch:
    """Collects changes to one table. The script adds chains, then deletes and adds elements.

    Elements of the same set or map are combined into one command.
    """

    def __init__(self, table: str, family: str = INET) -> None:
        self._table = f"{family} {table}"
        self._chains: list[str] = []
        self._deleted: dict[str, list[str]] = {}
        self._added: dict[str, list[str]] = {}

    def add_chain(self, name: str, rule: str) -> None:
        """Create a chain with one rule."""
        self._chains += [
            f"add chain {self._table} {name}",
            f"add rule {self._table} {name} {rule}",
        ]

    def delete(self, set_name: str, element: str) -> None:
        """Delete an existing element."""
        self._deleted.setdefault(set_name, []).append(element)

    def add(self, set_name: str, element: str) -> None:
        """Add an element. To replace an element, delete it in the same batch."""
        self._added.setdefault(set_name, []).append(element)

    def script(self) -> str:
        """Return the nft script, or "" if the batch is empty."""
        return "\n".join(
            [
                *self._chains,
                *(self._format_elements("delete", *item) for item in self._deleted.items()),
                *(self._format_elements("add", *item) for item in self._added.items()),
            ]
        )

    def _format_elements(self, command: str, set_name: str, elements: list[str]) -> str:
        return f"{command} element {self._table} {set_name} {{ {', '.join(elements)} }}"
