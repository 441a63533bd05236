"""Compare the routing mesh in the kernel with the managers' last updates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from engine.core.overlay.difference_lines import difference_lines
from engine.core.overlay.mesh import Port
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import HOST, INGRESS_SANDBOX
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import SANDBOX_TABLE, host_mesh, published_targets
from engine.overlay.namespace import network_state

SlotWeights = Mapping[str, Mapping[str, int]]
"""Targets and their weights, by virtual address or published port."""


async def examine_ingress(env: OverlayEnv, network: NetworkRecord) -> list[str]:
    """Return a line for each difference on the ingress network. Errors: Internal."""
    if not network_state(env, network).is_synced:
        return []
    if env.store.sandbox(INGRESS_SANDBOX) is None:
        return [f"network {network.name}: the node's sandbox on it is missing"]
    host_targets, sandbox_targets = published_targets(env, network, env.state.published.values())
    slots = env.nft.slots
    on_host = await slots(HOST, host_mesh(env).table)
    path = env.links.namespace_path(INGRESS_SANDBOX)
    in_sandbox = await slots(path, SANDBOX_TABLE)
    return [
        *slot_lines("published on the host", _with_nft_keys(host_targets), on_host),
        *await _examine_known_ports(env, "on the host", HOST, host_mesh(env).table, host_targets),
        *slot_lines(
            "published in the ingress sandbox", _with_nft_keys(sandbox_targets), in_sandbox
        ),
        *await _examine_known_ports(
            env, "in the ingress sandbox", path, SANDBOX_TABLE, sandbox_targets
        ),
    ]


async def _examine_known_ports(
    env: OverlayEnv, location: str, path: str, table: str, ports: Iterable[Port]
) -> list[str]:
    """Return a line for each port that the set `known` lacks or should not have.

    The set makes the kernel refuse connections that no target takes.
    """
    elements = await env.nft.elements(path, table)
    present = {element for element in elements if element.startswith("known ")}
    desired = {f"known {protocol} . {port}" for protocol, port in ports}
    lines = difference_lines(desired, present)
    return [f"published ports {location}: {line.removeprefix('known ')}" for line in lines]


def slot_lines(location: str, desired: SlotWeights, present: SlotWeights) -> Iterator[str]:
    """Yield a line for each address or port with wrong targets."""
    for key in sorted(desired.keys() | present.keys()):
        expected = {target: weight for target, weight in desired.get(key, {}).items() if weight}
        actual = present.get(key, {})
        if expected != actual:
            yield (
                f"{location}: {key} leads to {_describe(actual)}, "
                f"should lead to {_describe(expected)}"
            )


def _with_nft_keys(targets: Mapping[Port, Mapping[str, int]]) -> SlotWeights:
    return {f"{protocol} . {port}": weights for (protocol, port), weights in targets.items()}


def _describe(targets: Mapping[str, int]) -> str:
    return (
        ", ".join(f"{target} ({weight})" for target, weight in sorted(targets.items()))
        or "no target"
    )
