"""Count TCP connections to the tasks of selected services, on the client's node.

Rollouts use these counts to detect tasks that refuse or do not answer connections. A member is an
endpoint on an overlay network, and a target is a member that receives a service's traffic.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import structlog
from msgspec import Struct, field

from engine.networks.core.link_names import host_link_name
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import GATEWAY_SANDBOX, HOST_NETNS
from engine.overlay.core.connections import ConnectionTable, CounterKey
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import map_gwbridge_addresses
from engine.overlay.namespace import list_overlay_networks
from engine.overlay.state import NetworkState
from skep.api.errors import SkepError
from skep.api.types.deploys.connections import ConnectionCount

log = structlog.get_logger(__name__)

TABLE = "skep-connections"
_HOST_KEY = "host"


class CountingState(Struct):
    """The node's nftables counting tables, by network id or "host". Not thread-safe.

    `failed_keys` holds the keys of the tables that could not be read.
    `stale_tables_removed` is set once the tables of earlier daemon runs are removed.
    """

    tables: dict[str, ConnectionTable] = field(default_factory=dict)
    failed_keys: set[str] = field(default_factory=set)
    stale_tables_removed: bool = False


async def count_connections(
    env: OverlayEnv, counting: CountingState, service_ids: Collection[str]
) -> dict[CounterKey, ConnectionCount] | None:
    """Return the connections opened from this node, by target and port, since counting started.

    Only the services with these ids are counted; counting stops for all others. Returns None if
    a counting table cannot be updated or read. Call this every few seconds.
    """
    if not counting.stale_tables_removed:
        await _remove_stale_tables(env)
        counting.stale_tables_removed = True
    targets_by_key = _group_targets_by_table(env, service_ids) if service_ids else {}
    for key in counting.tables.keys() - targets_by_key.keys():
        await _remove_table(env, key, counting.tables.pop(key))
    totals: dict[CounterKey, ConnectionCount] = {}
    for key, targets in targets_by_key.items():
        try:
            counts = await _read_counts(env, counting, key, targets)
        except SkepError as error:
            if key not in counting.failed_keys:
                log.warning("network.connections_not_counted", place=key, error=error.message)
                counting.failed_keys.add(key)
            continue
        counting.failed_keys.discard(key)
        for target, count in counts.items():
            totals[target] = totals.get(target, ConnectionCount()) + count
    return None if targets_by_key.keys() & counting.failed_keys else totals


async def stop_counting_host(env: OverlayEnv) -> None:
    """Remove the host's counting table. The other tables are deleted with their namespaces."""
    await _remove_table(env, _HOST_KEY, _new_table(env, _HOST_KEY))


async def _read_counts(
    env: OverlayEnv, counting: CountingState, key: str, targets: Mapping[str, str]
) -> dict[CounterKey, ConnectionCount]:
    """Update the table of a network or the host, and read it. Errors: Internal."""
    async with env.state.lock(key):
        # Cache the table again only if every step succeeds, so that a failure forces a rebuild.
        table = counting.tables.pop(key, None)
        if key != _HOST_KEY and not _is_open(env, key):
            return {}
        if table is None:
            table = _new_table(env, key)
            script = table.rebuild(targets)
        else:
            script = table.update(targets)
        path = _get_namespace_path(env, key)
        if script:
            await env.nft.run(key, path, script)
        counters = await env.nft.read_counters(path, table.name, table.sets)
        if len(counters) < len(table.sets):
            return {}
        counting.tables[key] = table
        return table.read(counters)


def _group_targets_by_table(
    env: OverlayEnv, service_ids: Collection[str]
) -> dict[str, dict[str, str]]:
    """Return a map from target address to member id, for each network and for the host."""
    targets_by_key: dict[str, dict[str, str]] = {}
    for network in list_overlay_networks(env):
        net_state = env.state.find(network.id)
        if net_state is None or not net_state.is_open:
            continue
        targets = _find_network_targets(net_state, service_ids)
        if targets:
            targets_by_key[network.id] = targets
        if network.is_ingress and (local_targets := _find_local_targets(env, network, targets)):
            targets_by_key[_HOST_KEY] = local_targets
    return targets_by_key


def _find_network_targets(net_state: NetworkState, service_ids: Collection[str]) -> dict[str, str]:
    return {
        address: member_id
        for service_id in service_ids
        if service_id in net_state.services
        for member_id in net_state.services[service_id].targets
        if member_id in net_state.members
        for address in net_state.members[member_id].addresses
    }


def _find_local_targets(
    env: OverlayEnv, ingress: NetworkRecord, targets: Mapping[str, str]
) -> dict[str, str]:
    """Return the member ids of this node's targets, keyed by their `docker_gwbridge` address."""
    gwbridge_addresses = map_gwbridge_addresses(env, ingress.id)
    return {
        gwbridge_addresses[address]: member
        for address, member in targets.items()
        if address in gwbridge_addresses
    }


def _is_open(env: OverlayEnv, network_id: str) -> bool:
    net_state = env.state.find(network_id)
    return net_state is not None and net_state.is_open


async def _remove_stale_tables(env: OverlayEnv) -> None:
    keys = [network.id for network in list_overlay_networks(env) if _is_open(env, network.id)]
    for key in (_HOST_KEY, *keys):
        await _remove_table(env, key, _new_table(env, key))


async def _remove_table(env: OverlayEnv, key: str, table: ConnectionTable) -> None:
    async with env.state.lock(key):
        if key != _HOST_KEY and not _is_open(env, key):
            return  # the table was removed with its network
        try:
            await env.nft.run(key, _get_namespace_path(env, key), table.delete_table())
        except SkepError as error:
            log.info("network.connections_still_counted", place=key, error=error.message)


def _new_table(env: OverlayEnv, key: str) -> ConnectionTable:
    """Return an empty counting table.

    The name of the host's table starts with the firewall table's name, because several daemons may
    share a host.
    """
    is_host = key == _HOST_KEY
    name = f"{env.settings.current.firewall_table}-connections" if is_host else TABLE
    # Ignore the HTTP gateway: it pools and retries connections, which would distort the counts.
    gateway_link = host_link_name(GATEWAY_SANDBOX, key)
    return ConnectionTable(name, is_host=is_host, ignored_link=gateway_link)


def _get_namespace_path(env: OverlayEnv, key: str) -> str:
    return HOST_NETNS if key == _HOST_KEY else env.namespaces.path(key)
