"""Update a running container's DNS name when the container is renamed."""

from __future__ import annotations

from msgspec.structs import replace

from engine.networks.env import NetworksEnv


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
