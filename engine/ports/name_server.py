"""The containers' resolver at 127.0.0.11."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from engine.core.networks.dns import Forward

# Arguments: a packet, and whether it arrived over TCP.
QueryHandler = Callable[[bytes, bool], bytes | Forward | None]


class NameServers(Protocol):
    """One resolver for each network namespace that needs one."""

    async def open(
        self, key: str, namespace_path: str, ask: QueryHandler, outside: Callable[[], Sequence[str]]
    ) -> None:
        """Serve names in a namespace, in place of an earlier server; `outside`: upstream servers.

        Atomic, cancelled calls included. Errors: Internal.
        """

    def close(self, key: str) -> None:
        """Stop serving names there. Idempotent."""

    async def probe(self, namespace_path: str) -> list[str]:
        """Return the protocols, of UDP and TCP, without an answer in a namespace.

        The query takes the container's way, but does not leave the host. Errors: Internal.
        """
        ...
