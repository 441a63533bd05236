"""Close a container's network sandbox."""

from __future__ import annotations

from contextlib import AsyncExitStack

from msgspec.structs import replace

from engine.networks.endpoint import release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.publish import release_ports
from engine.networks.record import SandboxRecord


def leave_networks(env: NetworksEnv, container_id: str) -> None:
    """Publish the disconnect events of an exited container, once.

    `close_sandbox` does the work in the kernel later, after clients have learned of the exit.
    """
    record = env.store.sandbox(container_id)
    if record is None or record.is_left:
        return
    env.store.register(replace(record, is_left=True))
    for endpoint in record.endpoints:
        publish_event(env, "disconnect", endpoint, container_id)


async def close_sandbox(env: NetworksEnv, container_id: str) -> None:
    """Remove a sandbox, if it exists; return when everything is gone.

    Its host ports are released before the first await. Its addresses are released only after its
    links are gone, since the kernel would still answer for them.
    Errors:  Internal; the next `restore` removes the rest.
    """
    record = env.store.sandbox(container_id)
    if record is None:
        return
    leave_networks(env, container_id)
    # The firewall queues the removal before any other container can reserve the same port.
    release_ports(env, record.publications)
    env.name_servers.close(container_id)
    env.drivers.leave(record)
    env.store.unregister(container_id)
    env.store.begin_close()
    try:
        await _tear_down(env, record)
    finally:
        for endpoint in record.endpoints:
            release_endpoint(env, endpoint)
        await env.store.end_close()


async def _tear_down(env: NetworksEnv, record: SandboxRecord) -> None:
    container_id = record.container_id
    links = [endpoint.link for endpoint in record.endpoints if endpoint.link]
    async with env.store.lock(container_id), AsyncExitStack() as steps:
        # These steps run in reverse order, each even if others fail.
        steps.push_async_callback(env.store.delete_record, container_id)
        steps.push_async_callback(env.drivers.after_leave, record, record.endpoints)
        steps.push_async_callback(env.links.close_namespace, container_id, links)
        steps.push_async_callback(env.firewall.unpublish, record.publications)
