"""Start a network sandbox's embedded DNS server, and update its DNS names on `docker rename`."""

from __future__ import annotations

from itertools import count

from msgspec.structs import replace

from engine.networks.core.dns import AnswerCache, Forward
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.env import NetworksEnv
from engine.networks.record import SandboxRecord
from engine.networks.sandbox import SYSTEM_SANDBOXES


def needs_resolver(record: SandboxRecord) -> bool:
    """Return whether a container can resolve other containers' names.

    The default bridge has no DNS-based discovery, and the ingress and HTTP gateway sandboxes never
    send DNS queries.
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


async def rename(env: NetworksEnv, container_id: str, name: str) -> None:
    """Replace a container's name, if it has a sandbox.

    Errors:  Internal; the old name is kept on error.
    """
    async with env.store.lock(container_id):
        old_sandbox = env.store.sandbox(container_id)
        if old_sandbox is None:
            return
        endpoints = []
        for endpoint in old_sandbox.endpoints:
            names = [
                name if dns_name == old_sandbox.container_name else dns_name
                for dns_name in endpoint.settings.DNSNames or []
            ]
            settings = replace(endpoint.settings, DNSNames=names or None)
            endpoints.append(replace(endpoint, settings=settings))
        new_sandbox = replace(old_sandbox, container_name=name, endpoints=endpoints)
        await env.store.replace_sandbox(old_sandbox, new_sandbox)
