"""Overlay networks in memory: namespaces as tables, transactions as texts."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from api.errors import SkepError
from engine.core.networks.nft_batch import INET
from engine.core.overlay import esp
from engine.core.overlay.overlay import KernelTables, TablesChange, VxlanTunnel
from engine.networks.record import NetworkRecord, OverlayRecord, SubnetRecord
from engine.ports.flows import FlowKind
from engine.ports.overlay import NftTransaction, OverlayNamespaceSpec


def overlay_network(
    network_id: str,
    name: str,
    *tunnels: tuple[str, int],
    address: str = "192.0.2.1",
    mtu: int = 1450,
    gateways: Mapping[str, str] | None = None,
    is_ingress: bool = False,
    **fields: Any,
) -> NetworkRecord:
    """Return an overlay network with a tunnel for each (subnet, VNI), on a node at the address."""
    return NetworkRecord(
        id=network_id,
        name=name,
        driver="overlay",
        created_ns=1,
        subnets=[
            SubnetRecord(subnet=subnet, gateway=(gateways or {}).get(subnet, ""))
            for subnet, _ in tunnels
        ],
        mtu=mtu,
        overlay=OverlayRecord(
            tunnels=[VxlanTunnel(*tunnel) for tunnel in tunnels],
            address=address,
            port=4789,
            is_ingress=is_ingress,
        ),
        **fields,
    )


class FakeOverlayNamespaces:
    """Implements `Overlays`; `spaces` are those in the kernel."""

    def __init__(self) -> None:
        self.spaces: dict[str, KernelTables] = {}
        self.transactions: dict[str, OverlayNamespaceSpec] = {}

    def path(self, key: str) -> str:
        """Return a path that does not exist."""
        return f"/run/overlay/{key}"

    async def open(self, spec: OverlayNamespaceSpec) -> None:
        """Make a namespace, or keep it."""
        self.transactions[spec.key] = spec
        self.spaces.setdefault(spec.key, KernelTables())

    async def close(self, key: str) -> None:
        """Forget it."""
        self.spaces.pop(key, None)

    async def keys(self) -> set[str]:
        """Return those that are there."""
        return set(self.spaces)

    async def exists(self, key: str) -> bool:
        """Return whether it is there."""
        return key in self.spaces

    async def tunnels(self, key: str) -> set[int]:
        """Return those of the order."""
        return {tunnel.vni for tunnel in self.transactions[key].tunnels}

    async def ports(self, key: str) -> set[str]:
        """Return none."""
        del key
        return set()

    async def tables(self, key: str) -> KernelTables:
        """Return what was set."""
        return self.spaces[key]

    async def change(self, key: str, change: TablesChange) -> None:
        """Apply a change."""
        before = self.spaces[key]
        self.spaces[key] = KernelTables(
            {
                **{
                    k: v for k, v in before.neighbours.items() if k not in change.removed_neighbours
                },
                **change.neighbours,
            },
            {
                **{
                    k: v for k, v in before.forwarding.items() if k not in change.removed_forwarding
                },
                **change.forwarding,
            },
        )


class FakeEncryption:
    """Implements `Encryption`; `lack` is what its kernel lacks, `calls` are what it was asked."""

    def __init__(self) -> None:
        self.lack = ""
        self.sent = 0
        self.vnis: set[int] = set()
        self.associations = esp.Associations()
        self.guards: list[set[int]] = []
        self.calls: list[str] = []

    async def missing_support(self, version: int) -> str:
        """Return what a test says."""
        del version
        self.calls.append("lacks")
        return self.lack

    async def guard(self, vnis: Collection[int], ports: Collection[int]) -> None:
        """Note the tunnels."""
        del ports
        self.vnis = set(vnis)
        self.guards.append(self.vnis)

    async def guarded_vnis(self) -> set[int]:
        """Return them."""
        return self.vnis

    async def read_associations(self) -> esp.Associations:
        """Return what was set."""
        self.calls.append("present")
        return self.associations

    async def max_packets_sent(self) -> int:
        """Return what a test says."""
        return self.sent

    async def change(self, change: esp.AssociationsChange) -> None:
        """Apply a change."""
        before = self.associations
        self.associations = esp.Associations(
            {
                **{key: v for key, v in before.states.items() if key not in change.removed_states},
                **change.states,
            },
            {
                **{p: v for p, v in before.policies.items() if p not in change.removed_policies},
                **change.policies,
            },
        )


class FakeNftRunner:
    """Implements `Balancers`; `texts` are transactions by sandbox."""

    def __init__(self) -> None:
        self.texts: dict[str, list[str]] = {}

    async def run(self, key: str, namespace_path: str, text: str) -> None:
        """Note a transaction."""
        del namespace_path
        self.texts.setdefault(key, []).append(text)

    async def run_all(self, transactions: Sequence[NftTransaction]) -> dict[str, SkepError]:
        """Note transactions."""
        for transaction in transactions:
            await self.run(transaction.key, transaction.namespace_path, transaction.text)
        return {}

    async def slots(self, namespace_path: str, table: str) -> dict[str, dict[str, int]]:
        """Return nothing."""
        del namespace_path, table
        return {}

    async def elements(
        self, namespace_path: str, table: str, family: str = INET, *, with_maps: bool = False
    ) -> set[str]:
        """Return nothing."""
        del namespace_path, table, family, with_maps
        return set()

    async def counters(
        self, namespace_path: str, table: str, sets: Sequence[str]
    ) -> Mapping[str, Mapping[tuple[str, int], int]]:
        """Return nothing."""
        del namespace_path, table, sets
        return {}

    def close(self, key: str) -> None:
        """Forget a sandbox."""
        self.texts.pop(key, None)


class FakeFlows:
    """Implements `TrackedFlows`; `deleted` is what was to be: where, to whom, to which port."""

    def __init__(self) -> None:
        self.deleted: list[tuple[str, str, int, FlowKind]] = []
        self.resets: list[tuple[str, str]] = []

    async def reset(
        self, namespace_paths: Sequence[str], targets: Collection[str], ports: Collection[int] = ()
    ) -> dict[str, SkepError]:
        """Record the namespaces and targets."""
        del ports
        self.resets += [(path, target) for path in namespace_paths for target in targets]
        return {}

    async def delete(
        self,
        namespace_paths: Sequence[str],
        targets: Collection[str],
        kinds: FlowKind,
        port: int = 0,
        *,
        by_sockets: bool = False,
    ) -> dict[str, SkepError]:
        """Note what was to be deleted."""
        del by_sockets
        self.deleted += [
            (path, target, port, kinds) for path in namespace_paths for target in targets
        ]
        return {}


class FakeHealthPorts:
    """Implements `HealthPorts`; `told` is what was told last."""

    def __init__(self) -> None:
        self.told: dict[int, tuple[str, int]] = {}

    async def set_counts(self, counts: Mapping[int, tuple[str, int]]) -> None:
        """Note it."""
        self.told = dict(counts)
