"""Close a container's network sandbox."""

from __future__ import annotations

from contextlib import AsyncExitStack

from msgspec.structs import replace

from engine.networks.endpoint import release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.publish import release_ports
from engine.networks.record import SandboxRecord


def publish_disconnect_events(env: NetworksEnv, container_id: str) -> None:
    """Publish the disconnect events of an exited container. Idempotent.

    `close_sandbox` tears down the kernel state later, after the exit was reported to clients.
    """
    record = env.store.sandbox(container_id)
    if record is None or record.has_exited:
        return
    env.store.register(replace(record, has_exited=True))
    for endpoint in record.endpoints:
        publish_event(env, "disconnect", endpoint, container_id)


async def close_sandbox(env: NetworksEnv, container_id: str) -> None:
    """Remove a sandbox, if it exists, and wait until the teardown is complete.

    Its host ports are released before the first await. Its addresses are released only after its
    links are deleted, because until then the kernel still responds on these addresses.
    Errors:  Internal; the next `restore` removes any leftovers.
    """
    record = env.store.sandbox(container_id)
    if record is None:
        return
    publish_disconnect_events(env, container_id)
    # Releasing the ports early is safe: `_tear_down` enqueues `firewall.unpublish` before another
    # container can publish the same port.
    release_ports(env, record.port_mappings)
    env.name_servers.close(container_id)
    env.pending_repairs.forget(container_id)
    env.drivers.leave(record)
    env.store.unregister(container_id)
    env.store.begin_sandbox_close()
    try:
        await _tear_down(env, record)
    finally:
        for endpoint in record.endpoints:
            release_endpoint(env, endpoint)
        await env.store.end_sandbox_close()


async def _tear_down(env: NetworksEnv, record: SandboxRecord) -> None:
    container_id = record.container_id
    links = [endpoint.link for endpoint in record.endpoints if endpoint.link]
    async with env.store.lock(container_id), AsyncExitStack() as cleanup:
        # These steps run in reverse order, each even if others fail.
        cleanup.push_async_callback(env.store.delete_record, container_id)
        cleanup.push_async_callback(env.drivers.after_leave, record, record.endpoints)
        cleanup.push_async_callback(env.links.close_namespace, container_id, links)
        if env.drivers.plugins:
            cleanup.push_async_callback(env.drivers.plugins.move_links_to_host, record)
        cleanup.push_async_callback(env.firewall.unpublish, record.port_mappings)
