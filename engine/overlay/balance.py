"""Load-balance the virtual IPs (VIPs) of services, with nftables in each client's sandbox."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

import structlog

from engine.networks.core.nft_batch import delete_table_script
from engine.networks.record import SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.core.balance import TABLE, BalancerTable
from engine.overlay.env import OverlayEnv
from engine.overlay.namespace import get_network_state, list_overlay_networks
from engine.overlay.ports.overlay import NftTransaction
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

_NO_WEIGHTS: Mapping[str, Mapping[str, int]] = {}


async def rebuild_balancer(env: OverlayEnv, record: SandboxRecord) -> None:
    """Rebuild a sandbox's load-balancing table for its overlay networks. Errors: Internal."""
    container_id = record.container_id
    if container_id == GATEWAY_SANDBOX:
        return  # the HTTP gateway connects to tasks directly, never to a VIP
    networks = list_overlay_networks(env, record)
    if not networks and container_id not in env.state.balancers:
        return
    services: dict[str, Mapping[str, int]] = {}
    for network in networks:
        services |= get_network_state(env, network).targets_by_address()
    table = env.state.balancers.setdefault(container_id, BalancerTable())
    script, path = table.rebuild(services), env.links.namespace_path(container_id)
    try:
        await env.nft.run(container_id, path, script)
    except SkepError:  # the existing table may have other definitions
        await env.nft.run(container_id, path, f"{delete_table_script(TABLE)}\n{script}")


def remove_balancer(env: OverlayEnv, container_id: str) -> None:
    """Discard the load-balancing state of a sandbox that is being removed."""
    env.state.balancers.pop(container_id, None)
    env.nft.close(container_id)


async def update_balancers(
    env: OverlayEnv,
    sandboxes: Iterable[SandboxRecord],
    services: Mapping[str, Mapping[str, int]],
    removed_vips: Iterable[str] = (),
    weights: Mapping[str, Mapping[str, int]] = _NO_WEIGHTS,
) -> None:
    """Update the load-balancing tables of these sandboxes; rebuild a table if its update fails.

    `services` replaces all targets of a VIP, while `weights` updates individual targets. Both map
    each VIP to its target addresses and their weights.
    """
    removed = tuple(removed_vips)
    transactions = []
    sandboxes_without_table = []
    for record in sandboxes:
        container_id = record.container_id
        table = env.state.balancers.get(container_id)
        if table is None:
            sandboxes_without_table.append(record)
        elif script := table.update(services, removed, weights):
            path = env.links.namespace_path(container_id)
            transactions.append(NftTransaction(container_id, path, script))
    errors = await env.nft.run_all(transactions) if transactions else {}
    for container_id, error in errors.items():
        log.warning("network.balance_change_failed", container_id=container_id, error=error.message)
        await _rebuild_or_queue_repair(env, container_id)
    for record in sandboxes_without_table:
        await _rebuild_after_restart(env, record)


async def _rebuild_after_restart(env: OverlayEnv, record: SandboxRecord) -> None:
    """Rebuild a running sandbox's table after a daemon restart, once its networks are synced.

    A sandbox that is still being opened is skipped; `rebuild_balancer` creates its table.
    """
    networks = list_overlay_networks(env, record)
    is_restored = record.container_id in env.state.restored_container_ids
    if is_restored and all(get_network_state(env, network).is_synced for network in networks):
        await _rebuild_or_queue_repair(env, record.container_id)
        env.state.restored_container_ids.discard(record.container_id)


async def _rebuild_or_queue_repair(env: OverlayEnv, container_id: str) -> None:
    record = env.store.sandbox(container_id)
    if record is None:
        return
    try:
        await rebuild_balancer(env, record)
    except SkepError as error:
        log.warning(
            "network.balance_rebuild_failed", container_id=container_id, error=error.message
        )
        env.networks.pending_repairs.add(
            record, "the virtual addresses", error.message, partial(rebuild_balancer, env)
        )
