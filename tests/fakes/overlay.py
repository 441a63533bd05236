"""In-memory fakes for overlay networks: namespaces as tables, nftables transactions as text."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from engine.networks.core.nft_batch import INET
from engine.networks.core.tunnels import VxlanTunnel
from engine.networks.ports.flows import FlowKind
from engine.networks.record import NetworkRecord, OverlayRecord, SubnetRecord
from engine.overlay.core import esp
from engine.overlay.core.overlay import KernelTables, TablesChange
from engine.overlay.ports.overlay import NftTransaction, OverlayNamespaceSpec
from skep.api.errors import SkepError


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
    """Return the record of an overlay network with a tunnel for each (subnet, VNI)."""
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
    """Implements `OverlayNamespaces`; `tables_by_key` holds the open namespaces."""

    def __init__(self) -> None:
        self.tables_by_key: dict[str, KernelTables] = {}
        self.specs: dict[str, OverlayNamespaceSpec] = {}

    def path(self, key: str) -> str:
        """Return a path that does not exist."""
        return f"/run/overlay/{key}"

    async def open(self, spec: OverlayNamespaceSpec) -> None:
        """Create a namespace, unless it exists."""
        self.specs[spec.key] = spec
        self.tables_by_key.setdefault(spec.key, KernelTables())

    async def close(self, key: str) -> None:
        """Remove a namespace."""
        self.tables_by_key.pop(key, None)

    async def keys(self) -> set[str]:
        """Return the open namespaces."""
        return set(self.tables_by_key)

    async def exists(self, key: str) -> bool:
        """Return whether a namespace is open."""
        return key in self.tables_by_key

    async def list_vnis(self, key: str) -> set[int]:
        """Return the VNIs of the namespace's spec."""
        return {tunnel.vni for tunnel in self.specs[key].tunnels}

    async def list_bridge_ports(self, key: str) -> set[str]:
        """Return no links."""
        del key
        return set()

    async def read_tables(self, key: str) -> KernelTables:
        """Return the namespace's tables."""
        return self.tables_by_key[key]

    async def move_tunnels(self, spec: OverlayNamespaceSpec, change: TablesChange) -> None:
        """Replace the spec, and apply a change."""
        self.specs[spec.key] = spec
        await self.update_tables(spec.key, change)

    async def update_tables(self, key: str, change: TablesChange) -> None:
        """Apply a change."""
        before = self.tables_by_key[key]
        self.tables_by_key[key] = KernelTables(
            {
                **{
                    address: entry
                    for address, entry in before.neighbours.items()
                    if address not in change.removed_neighbours
                },
                **change.neighbours,
            },
            {
                **{
                    address: entry
                    for address, entry in before.forwarding.items()
                    if address not in change.removed_forwarding
                },
                **change.forwarding,
            },
        )


class FakeEncryption:
    """Implements `Encryption`. Tests set `missing` and `sent`; `calls` records kernel queries."""

    def __init__(self) -> None:
        self.missing = ""
        self.sent = 0
        self.vnis: set[int] = set()
        self.associations = esp.XfrmConfig()
        self.guards: list[set[int]] = []
        self.calls: list[str] = []

    async def find_missing_support(self, version: int) -> str:
        """Return `missing`."""
        del version
        self.calls.append("find_missing_support")
        return self.missing

    async def require_encryption(self, vnis: Collection[int], ports: Collection[int]) -> None:
        """Record the guarded VNIs."""
        del ports
        self.vnis = set(vnis)
        self.guards.append(self.vnis)

    async def block_unknown_peers(self, ports: Collection[int]) -> bool:
        """Report that no block policy was missing."""
        del ports
        return False

    async def read_encrypted_vnis(self) -> set[int]:
        """Return the guarded VNIs."""
        return self.vnis

    async def read_associations(self) -> esp.XfrmConfig:
        """Return the current associations."""
        self.calls.append("read_associations")
        return self.associations

    async def max_packets_sent(self) -> int:
        """Return `sent`."""
        return self.sent

    async def update_associations(self, change: esp.XfrmConfigChange) -> None:
        """Apply a change."""
        before = self.associations
        self.associations = esp.XfrmConfig(
            {
                **{
                    key: value
                    for key, value in before.states.items()
                    if key not in change.removed_states
                },
                **change.states,
            },
            {
                **{
                    selector: value
                    for selector, value in before.policies.items()
                    if selector not in change.removed_policies
                },
                **change.policies,
            },
        )


class FakeNftRunner:
    """Implements `NftRunner`; `texts` records the transactions by sandbox."""

    def __init__(self) -> None:
        self.texts: dict[str, list[str]] = {}

    async def run(self, key: str, namespace_path: str, text: str) -> None:
        """Record a transaction."""
        del namespace_path
        self.texts.setdefault(key, []).append(text)

    async def run_all(self, transactions: Sequence[NftTransaction]) -> dict[str, SkepError]:
        """Record the transactions."""
        for transaction in transactions:
            await self.run(transaction.key, transaction.namespace_path, transaction.script)
        return {}

    async def read_target_weights(
        self, namespace_path: str, table: str
    ) -> dict[str, dict[str, int]]:
        """Return nothing."""
        del namespace_path, table
        return {}

    async def read_elements(
        self, namespace_path: str, table: str, family: str = INET, *, with_maps: bool = False
    ) -> set[str]:
        """Return nothing."""
        del namespace_path, table, family, with_maps
        return set()

    async def read_counters(
        self, namespace_path: str, table: str, sets: Sequence[str]
    ) -> Mapping[str, Mapping[tuple[str, int], int]]:
        """Return nothing."""
        del namespace_path, table, sets
        return {}

    def close(self, key: str) -> None:
        """Forget a sandbox."""
        self.texts.pop(key, None)


class FakeFlows:
    """Implements `TrackedFlows`; `deleted` records (namespace, target, port, kinds)."""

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
        skip_idle: bool = False,
    ) -> dict[str, SkepError]:
        """Record the requested deletions."""
        del skip_idle
        self.deleted += [
            (path, target, port, kinds) for path in namespace_paths for target in targets
        ]
        return {}


class FakeHealthPorts:
    """Implements `HealthPorts`; `counts` holds the latest counts."""

    def __init__(self) -> None:
        self.counts: dict[int, tuple[str, int]] = {}

    async def set_counts(self, counts: Mapping[int, tuple[str, int]]) -> None:
        """Record the counts."""
        self.counts = dict(counts)
