"""Encrypt overlay traffic between nodes with IPsec (`--opt encrypted`); managers send the keys."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import structlog

from engine.networks.ports.network import RepairResult
from engine.networks.record import NetworkRecord
from engine.overlay.core.esp import (
    REKEY_PACKETS,
    XfrmConfig,
    XfrmConfigChange,
    derive_associations,
    diff_associations,
    namespace_filter_script,
)
from engine.overlay.core.overlay import ENCRYPTED, EncryptionUnavailable
from engine.overlay.env import OverlayEnv
from engine.overlay.state import EncryptionSpec
from skep.api.addresses import get_ip_version
from skep.api.types.networking.overlay import OverlayKey

log = structlog.get_logger(__name__)

_STATES, _POLICIES = "the IPsec states", "the IPsec policies"


def is_encrypted(network: NetworkRecord) -> bool:
    """Return whether traffic between nodes on this network is encrypted."""
    return network.overlay is not None and ENCRYPTED in network.options


async def enable_encryption(env: OverlayEnv, network: NetworkRecord) -> None:
    """Set up IPsec for an encrypted network, and drop its cleartext packets. Idempotent.

    Call it before creating or changing tunnels. Does nothing for other networks.
    Errors:  EncryptionUnavailable, Internal.
    """
    encryption, overlay = env.state.encryption, network.overlay
    if overlay is None or not is_encrypted(network):
        return
    if network.id not in encryption.networks:
        missing_feature = await env.encryption.find_missing_support(get_ip_version(overlay.address))
        if missing_feature:
            raise EncryptionUnavailable(network.name, missing_feature)
        encryption.on_use()
    previous = encryption.networks.get(network.id)
    encryption.networks[network.id] = overlay
    try:
        await sync_encryption(env)
    except BaseException:
        if previous is None:
            del encryption.networks[network.id]
        raise


async def filter_cleartext(env: OverlayEnv, network: NetworkRecord) -> None:
    """Block cleartext inside an encrypted network's namespace, in case host rules are flushed.

    Call it once the namespace exists, and before a container or a peer is added to it.
    Errors:  Internal.
    """
    if is_encrypted(network):
        await env.nft.run(network.id, env.namespaces.path(network.id), namespace_filter_script())


async def disable_encryption(env: OverlayEnv, network_id: str) -> None:
    """Remove a network's IPsec configuration, if any. Call it after closing its tunnels.

    Errors:  Internal.
    """
    if env.state.encryption.networks.pop(network_id, None) is not None:
        await sync_encryption(env)


async def set_keys(env: OverlayEnv, keys: Sequence[OverlayKey]) -> None:
    """Install the encryption keys that the managers have sent. Errors: Internal."""
    env.state.encryption.keys = tuple(keys)
    await sync_encryption(env)


async def is_rekeying_due(env: OverlayEnv) -> bool:
    """Return whether this node's key has reached its packet limit. Errors: Internal."""
    if not env.state.encryption.networks:
        return False
    return await env.encryption.max_packets_sent() >= REKEY_PACKETS


async def remove_stale_encryption(env: OverlayEnv) -> None:
    """At daemon startup, remove the IPsec configuration that no network uses.

    The kernel is not queried if there are no encrypted networks. Errors: Internal.
    """
    if any(map(is_encrypted, env.store.all())) and not env.state.encryption.networks:
        env.state.encryption.applied = None
        await sync_encryption(env)


async def sync_encryption(env: OverlayEnv) -> None:
    """Reconcile the nftables filter and the XFRM states and policies with the desired state.

    After a daemon restart, existing XFRM states are kept until the managers send the keys.
    Errors:  Internal; the next call then does a full reconciliation.
    """
    encryption = env.state.encryption
    async with encryption.lock:
        desired, applied = build_encryption_spec(env), encryption.applied
        if desired == applied:
            return
        encryption.applied = None
        if applied is None or desired.tunnels != applied.tunnels:
            await env.encryption.require_encryption(desired.vnis, desired.ports)
        if desired.keys is not None or not desired.tunnels:
            change = await compute_encryption_change(env, desired)
            await env.encryption.update_associations(change)
            if change:
                log.info("network.encryption_changed", peers=len(desired.paths))
            encryption.inherited = None
        elif encryption.inherited is None:
            encryption.inherited = await env.encryption.read_associations()
        encryption.applied = desired


async def restore_encryption(env: OverlayEnv) -> RepairResult:
    """Restore the XFRM states and policies that another program has changed. Errors: Internal."""
    encryption = env.state.encryption
    await sync_encryption(env)
    async with encryption.lock:
        spec = encryption.applied
        if spec is None or not spec.tunnels:
            return RepairResult()
        was_block_policy_missing = await env.encryption.block_unknown_peers(spec.ports)
        if spec.keys is not None:
            change = await compute_encryption_change(env, spec)
        else:
            actual = await env.encryption.read_associations()
            change = diff_associations(actual, encryption.inherited or XfrmConfig())
            # In lockdown mode, the kernel reports keys as zeros, so the states cannot be restored.
            if not all(map(any, change.states.values())):
                return RepairResult(failed={_STATES: "the managers have not sent the keys yet"})
        await env.encryption.update_associations(change)
    changed = {_STATES: change.states, _POLICIES: change.policies or was_block_policy_missing}
    return RepairResult([name for name, was_restored in changed.items() if was_restored])


async def compute_encryption_change(env: OverlayEnv, desired: EncryptionSpec) -> XfrmConfigChange:
    """Diff the kernel's security associations against the spec. Errors: Internal."""
    actual = await env.encryption.read_associations()
    # Use a thread: deriving the keys for a thousand peers takes 0.1 s.
    desired_associations = await asyncio.to_thread(
        derive_associations, desired.paths, desired.keys or ()
    )
    return diff_associations(actual, desired_associations)


def build_encryption_spec(env: OverlayEnv) -> EncryptionSpec:
    """Return the tunnels, peers and keys of all networks with encryption enabled."""
    state = env.state
    tunnels: set[tuple[int, int]] = set()
    paths: set[tuple[str, str, int]] = set()
    for network_id, overlay in state.encryption.networks.items():
        tunnels.update((tunnel.vni, overlay.port) for tunnel in overlay.tunnels)
        if (net_state := state.find(network_id)) is not None:
            pairs = net_state.list_address_pairs(overlay.address, state.node_id)
            paths.update((local, peer, overlay.port) for local, peer in pairs)
    keys = state.encryption.keys if tunnels else None
    return EncryptionSpec(frozenset(tunnels), frozenset(paths), keys)
