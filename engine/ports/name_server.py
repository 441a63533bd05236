"""The embedded DNS server of containers, at 127.0.0.11."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from engine.core.networks.dns import Forward

# Arguments: a packet, and whether it arrived over TCP.
QueryHandler = Callable[[bytes, bool], bytes | Forward | None]


class NameServers(Protocol):
    """Runs one DNS resolver per network namespace; `key` identifies the namespace."""

    async def open(
        self,
        key: str,
        namespace_path: str,
        handler: QueryHandler,
        upstreams: Callable[[], Sequence[str]],
    ) -> None:
        """Serve DNS in a namespace, replacing an earlier server there.

        On failure or cancellation, no socket is left open. Errors: Internal.
        """

    def close(self, key: str) -> None:
        """Stop serving DNS in a namespace. Idempotent."""

    async def probe(self, namespace_path: str) -> list[str]:
        """Query a namespace's resolver over UDP and TCP; return the protocols that got no reply.

        The query takes the same path as a container's, but stays on the host. Errors: Internal.
        """
        ...
