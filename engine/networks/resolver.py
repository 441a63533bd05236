"""Start the embedded DNS server of a sandbox on user-defined networks."""

from __future__ import annotations

from itertools import count

from engine.core.networks.dns import Forward
from engine.core.networks.dns_cache import AnswerCache
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.env import NetworksEnv
from engine.networks.record import SandboxRecord
from engine.networks.sandbox import SYSTEM_SANDBOXES


def needs_resolver(record: SandboxRecord) -> bool:
    """Return whether a container can resolve other containers' names.

    The default bridge has no names, and the ingress and HTTP gateway sandboxes send no queries.
    """
    has_names = any(endpoint.network_name != DEFAULT_BRIDGE for endpoint in record.endpoints)
    return has_names and record.container_id not in SYSTEM_SANDBOXES


async def open_resolver(env: NetworksEnv, record: SandboxRecord) -> None:
    """Start a sandbox's resolver, if it needs one. Errors: Internal."""
    if not needs_resolver(record):
        return
    container_id = record.container_id
    rotation = count()
    cache = AnswerCache()

    def handle_query(packet: bytes, over_tcp: bool) -> bytes | Forward | None:
        view = env.store.view(container_id)
        return cache.answer(packet, env.store.dns, view, next(rotation), over_tcp=over_tcp)

    path = env.links.namespace_path(container_id)
    await env.name_servers.open(container_id, path, handle_query, lambda: record.nameservers)
