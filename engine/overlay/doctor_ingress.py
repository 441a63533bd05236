"""`skep network doctor`: compare the routing mesh's nftables tables with the desired state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from engine.core.overlay.mesh import Port
from engine.core.overlay.overlay import format_differences
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import HOST_NETNS, INGRESS_SANDBOX
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import SANDBOX_TABLE, compute_published_targets, new_host_mesh
from engine.overlay.namespace import get_network_state

TargetWeights = Mapping[str, Mapping[str, int]]
"""Targets and their weights, by virtual address or published port."""


async def diff_ingress(env: OverlayEnv, network: NetworkRecord) -> list[str]:
    """Return one message for each difference on the ingress network. Errors: Internal."""
    if not get_network_state(env, network).is_synced:
        return []
    if env.store.sandbox(INGRESS_SANDBOX) is None:
        return [f"network {network.name}: the node's sandbox on it is missing"]
    host_targets, sandbox_targets = compute_published_targets(
        env, network, env.state.published.values()
    )
    read_weights = env.nft.read_target_weights
    host_weights = await read_weights(HOST_NETNS, new_host_mesh(env).table)
    path = env.links.namespace_path(INGRESS_SANDBOX)
    sandbox_weights = await read_weights(path, SANDBOX_TABLE)
    return [
        *diff_targets("published on the host", _with_nft_keys(host_targets), host_weights),
        *await _diff_known_ports(
            env, "on the host", HOST_NETNS, new_host_mesh(env).table, host_targets
        ),
        *diff_targets(
            "published in the ingress sandbox", _with_nft_keys(sandbox_targets), sandbox_weights
        ),
        *await _diff_known_ports(
            env, "in the ingress sandbox", path, SANDBOX_TABLE, sandbox_targets
        ),
    ]


async def _diff_known_ports(
    env: OverlayEnv, location: str, path: str, table: str, ports: Iterable[Port]
) -> list[str]:
    """Return one message for each missing or unexpected port in the nftables set `known`.

    The kernel rejects packets to the ports in this set if they were not forwarded to a target.
    """
    elements = await env.nft.read_elements(path, table)
    actual = {element for element in elements if element.startswith("known ")}
    desired = {f"known {protocol} . {port}" for protocol, port in ports}
    differences = format_differences(desired, actual)
    return [
        f"published ports {location}: {difference.removeprefix('known ')}"
        for difference in differences
    ]


def diff_targets(location: str, desired: TargetWeights, actual: TargetWeights) -> Iterator[str]:
    """Yield one message for each VIP or published port whose targets differ."""
    for key in sorted(desired.keys() | actual.keys()):
        desired_targets = {
            target: weight for target, weight in desired.get(key, {}).items() if weight
        }
        actual_targets = actual.get(key, {})
        if desired_targets != actual_targets:
            yield (
                f"{location}: {key} forwards to {_format_targets(actual_targets)}, "
                f"should forward to {_format_targets(desired_targets)}"
            )


def _with_nft_keys(targets: Mapping[Port, Mapping[str, int]]) -> TargetWeights:
    return {f"{protocol} . {port}": weights for (protocol, port), weights in targets.items()}


def _format_targets(targets: Mapping[str, int]) -> str:
    return (
        ", ".join(f"{target} ({weight})" for target, weight in sorted(targets.items()))
        or "no target"
    )
