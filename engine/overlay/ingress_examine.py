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

Slots = Mapping[str, Mapping[str, int]]
"""Targets and their weights, by virtual address or published port."""


async def examine_ingress(env: OverlayEnv, network: NetworkRecord) -> list[str]:
    """Return a line for each difference on the ingress network. Errors: Internal."""
    if not network_state(env, network).is_synced:
        return []
    if env.store.sandbox(INGRESS_SANDBOX) is None:
        return [f"network {network.name}: the node's sandbox on it is missing"]
    here, there = published_targets(env, network, env.state.published.values())
    slots = env.nft.slots
    present_here = await slots(HOST, host_mesh(env).table)
    path = env.links.namespace_path(INGRESS_SANDBOX)
    present_there = await slots(path, SANDBOX_TABLE)
    return [
        *slot_lines("published on the host", _spelled(here), present_here),
        *await _refusals(env, "on the host", HOST, host_mesh(env).table, here),
        *slot_lines("published in the ingress sandbox", _spelled(there), present_there),
        *await _refusals(env, "in the ingress sandbox", path, SANDBOX_TABLE, there),
    ]


async def _refusals(
    env: OverlayEnv, place: str, path: str, table: str, ports: Iterable[Port]
) -> list[str]:
    """Return a line for each port that the set `known` lacks or should not have.

    The set makes the kernel refuse connections that no target takes.
    """
    elements = await env.nft.elements(path, table)
    present = {each for each in elements if each.startswith("known ")}
    wanted = {f"known {protocol} . {port}" for protocol, port in ports}
    lines = difference_lines(wanted, present)
    return [f"published ports {place}: {each.removeprefix('known ')}" for each in lines]


def slot_lines(place: str, wanted: Slots, present: Slots) -> Iterator[str]:
    """Yield a line for each address or port with wrong targets."""
    for key in sorted(wanted.keys() | present.keys()):
        should = {target: weight for target, weight in wanted.get(key, {}).items() if weight}
        does = present.get(key, {})
        if should != does:
            yield f"{place}: {key} leads to {_describe(does)}, should lead to {_describe(should)}"


def _spelled(targets: Mapping[Port, Mapping[str, int]]) -> Slots:
    return {f"{protocol} . {port}": each for (protocol, port), each in targets.items()}


def _describe(targets: Mapping[str, int]) -> str:
    return (
        ", ".join(f"{each} ({weight})" for each, weight in sorted(targets.items())) or "no target"
    )
