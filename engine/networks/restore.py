"""Reconcile the kernel with the network records at daemon startup, and clean up at shutdown."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from functools import partial

import msgspec
import structlog

from engine.networks.bridge import widen_gwbridge_routes
from engine.networks.core.bindings import PortInUse
from engine.networks.core.firewall import PortMapping
from engine.networks.endpoint import claim_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.predefined import ensure_predefined
from engine.networks.publish import forward_ports, needs_userland_proxy
from engine.networks.record import SandboxRecord
from engine.networks.resolver import open_resolver
from engine.networks.sandbox import INGRESS_SANDBOX, SYSTEM_SANDBOXES
from engine.networks.udp_flows import delete_host_flows, select_udp_ports
from skep.api.errors import Internal, SkepError

log = structlog.get_logger(__name__)

_BIND_ATTEMPTS = 20
_BIND_RETRY_S = 0.05


async def restore(env: NetworksEnv, running: Collection[str]) -> None:
    """Set up bridges and the firewall; keep only the sandboxes of running containers.

    The remaining sandboxes are repaired. Veths on our bridges and namespaces in our directory are
    removed if they have no record. Foreign interfaces, tables and namespaces are left untouched.
    Errors:  Internal if a bridge or the nftables table cannot be set up.
    """
    sandboxes = await env.store.load()
    live_ids = {*running}
    for sandbox_id in SYSTEM_SANDBOXES:
        if await env.links.has_namespace(sandbox_id):
            live_ids.add(sandbox_id)
    live_sandboxes = [sandbox for sandbox in sandboxes if sandbox.container_id in live_ids]
    # `ensure_predefined` must see the sandboxes: a default bridge in use keeps its subnet.
    for record in live_sandboxes:
        env.store.register(record)
    await ensure_predefined(env)
    # The set of networks is now final. Register the sandboxes again, without the endpoints on
    # networks that no longer exist, and with DNS views that include the predefined networks.
    live_sandboxes = [_without_unknown_networks(env, record) for record in live_sandboxes]
    for record in live_sandboxes:
        env.store.register(record)
    dead_sandboxes = [record for record in sandboxes if record.container_id not in live_ids]
    await _restore_plugins(env, dead_sandboxes)
    await _remove_orphaned_namespaces(env, live_sandboxes)
    driver_rules = [await driver.restore(live_sandboxes) for driver in env.drivers.all()]
    for record in live_sandboxes:
        await _restore_sandbox(env, record)
    for record in dead_sandboxes:
        await _delete_record(env, record.container_id)
    mappings = [mapping for record in live_sandboxes for mapping in record.port_mappings]
    await env.firewall.rebuild(
        [rules for result in driver_rules for rules in result.networks],
        mappings,
        {port for result in driver_rules for port in result.tunnel_ports},
    )
    await delete_host_flows(env, select_udp_ports(mappings))


async def _restore_plugins(env: NetworksEnv, dead_sandboxes: Collection[SandboxRecord]) -> None:
    """Load the plugin driver if needed, and move exited containers' interfaces back to the host."""
    if await env.store.has_plugin_state():
        plugins = await env.drivers.load_plugins("")
        for record in dead_sandboxes:
            await plugins.move_links_to_host(record)


async def _delete_record(env: NetworksEnv, container_id: str) -> None:
    try:
        await env.store.delete_record(container_id)
    except Internal as error:
        # If the disk is full, the record is kept until the next startup.
        log.warning("network.record_kept", container_id=container_id, reason=error.message)


def _without_unknown_networks(env: NetworksEnv, record: SandboxRecord) -> SandboxRecord:
    endpoints = [endpoint for endpoint in record.endpoints if env.store.find(endpoint.network_id)]
    return msgspec.structs.replace(record, endpoints=endpoints)


async def _restore_sandbox(env: NetworksEnv, record: SandboxRecord) -> None:
    """Reserve a running container's addresses and ports again, and repair its links."""
    for endpoint in record.endpoints:
        network = env.store.get(endpoint.network_id)
        try:
            claim_endpoint(env, endpoint)
            await _repair_link(env, network.id, record)
        except SkepError as error:
            log.warning(
                "network.endpoint_not_restored",
                container_id=record.container_id, network=network.name, error=error.message,
            )  # fmt: skip
            repair = partial(_repair_link, env, network.id)
            env.pending_repairs.add(record, f"the {network.name} link", error.message, repair)
    try:
        await open_resolver(env, record)
    except SkepError as error:
        log.warning(
            "network.resolver_not_restored", container_id=record.container_id, error=error.message
        )
        env.pending_repairs.add(record, "the resolver", error.message, partial(open_resolver, env))
    for mapping in record.port_mappings:
        if not mapping.host_port:
            continue
        try:
            await _restore_port_reservation(env, mapping)
        except SkepError as error:
            log.warning(
                "network.port_not_reserved",
                container_id=record.container_id, port=mapping.host_port, error=error.message,
            )  # fmt: skip
            part = f"the port {mapping.host_ip}:{mapping.host_port}/{mapping.protocol}"
            env.pending_repairs.add(
                record, part, error.message, partial(_reserve_port_once, env, mapping)
            )


async def _repair_link(env: NetworksEnv, network_id: str, record: SandboxRecord) -> None:
    for endpoint in record.endpoints:
        if endpoint.network_id != network_id:
            continue
        network = env.store.get(network_id)
        if await env.drivers.for_network(network).repair_link(record, network, endpoint):
            log.info("network.link_mended", container_id=record.container_id, network=network.name)


async def _reserve_port_once(env: NetworksEnv, mapping: PortMapping, record: SandboxRecord) -> None:
    """Reserve a port without retrying, which would leak it if the container stopped in between."""
    if mapping in record.port_mappings:
        env.reservations.reserve(mapping.protocol, mapping.host_ip, mapping.host_port)
        forward_ports(env, [mapping])


async def _restore_port_reservation(env: NetworksEnv, mapping: PortMapping) -> None:
    """Reserve a port of a running container again. Errors: PortInUse, HostAddressUnavailable.

    Retries briefly, because the userland proxy of a killed daemon may still hold the port.
    """
    for attempt in range(_BIND_ATTEMPTS):
        try:
            env.reservations.reserve(mapping.protocol, mapping.host_ip, mapping.host_port)
            break
        except PortInUse:
            if attempt == _BIND_ATTEMPTS - 1 or not needs_userland_proxy(env, mapping):
                raise
            await asyncio.sleep(_BIND_RETRY_S)
    forward_ports(env, [mapping])


async def _remove_orphaned_namespaces(
    env: NetworksEnv, sandboxes: Collection[SandboxRecord]
) -> None:
    """Remove the namespaces that belong to none of these sandboxes."""
    live_ids = {record.container_id for record in sandboxes}
    for container_id in await env.links.list_namespaces() - live_ids:
        await env.links.close_namespace(container_id, [])
        log.info("network.namespace_removed", container_id=container_id)


async def shut_down(env: NetworksEnv) -> None:
    """Remove our nftables table, and our rules in other tables, if no sandbox is open.

    `restore` recreates them at the next startup. With `live-restore`, the HTTP gateway keeps
    running, so its sandbox is treated like a container's.
    Errors:  Internal.
    """
    removable_ids = {INGRESS_SANDBOX} if env.settings.current.live_restore else SYSTEM_SANDBOXES
    if any(sandbox.container_id not in removable_ids for sandbox in env.store.all_sandboxes()):
        await widen_gwbridge_routes(env)
        return
    for driver in reversed(env.drivers.all()):
        await driver.shut_down()
    await env.firewall.remove_table()
