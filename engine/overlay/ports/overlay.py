"""Interfaces for the kernel state of overlay networks, and for nftables in sandboxes.

Every call is atomic: after an error or a cancellation, no work continues, and the kernel is as it
was before the call.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from msgspec import Struct

from engine.networks.core.nft_batch import INET
from engine.networks.core.tunnels import VxlanTunnel
from engine.overlay.core import esp
from engine.overlay.core.overlay import KernelTables, TablesChange
from skep.api.errors import SkepError


@dataclass(frozen=True, slots=True, kw_only=True)
class OverlayNamespaceSpec:
    """The namespace of one network: a bridge and its tunnels.

    `key` is the network id. `local` is this node's VTEP address, and `port` the VXLAN UDP port.
    """

    key: str
    tunnels: tuple[VxlanTunnel, ...]
    mtu: int
    local: str
    port: int


class OverlayNamespaces(Protocol):
    """The kernel namespaces of overlay networks, by network id."""

    def path(self, key: str) -> str:
        """Return the namespace's mount path, whether it exists or not."""
        ...

    async def open(self, spec: OverlayNamespaceSpec) -> None:
        """Create the namespace with its bridge and tunnels, or update it to match the spec.

        Errors:  Internal; VniInUse and VxlanPortInUse if another program uses the VNI or port.
        """

    async def close(self, key: str) -> None:
        """Remove a namespace and its tunnels, if it exists. Errors: Internal."""

    async def keys(self) -> set[str]:
        """Return the networks whose namespaces are on disk."""
        ...

    async def exists(self, key: str) -> bool:
        """Return whether the namespace is mounted; a reboot leaves only its mount point behind."""
        ...

    async def list_vnis(self, key: str) -> set[int]:
        """Return the VXLAN ids of the namespace's tunnels. Errors: Internal."""
        ...

    async def list_bridge_ports(self, key: str) -> set[str]:
        """Return the names of containers' links on the bridge. Errors: Internal."""
        ...

    async def read_tables(self, key: str) -> KernelTables:
        """Return the neighbor (ARP) table and the FDB. Errors: Internal."""
        ...

    async def update_tables(self, key: str, change: TablesChange) -> None:
        """Update the tables. Deleting an absent entry is not an error. Errors: Internal."""

    async def move_tunnels(self, spec: OverlayNamespaceSpec, change: TablesChange) -> None:
        """Change the tunnels' source address and their tables at once, while they carry traffic.

        Does nothing if the address family changes, for which `open` must replace the tunnels.
        Errors:  Internal.
        """


class Encryption(Protocol):
    """IPsec encryption of VXLAN packets between nodes."""

    async def find_missing_support(self, version: int) -> str:
        """Describe the kernel feature that is missing for IPsec on this IP version; "" if none."""
        ...

    async def require_encryption(self, vnis: Collection[int], ports: Collection[int]) -> None:
        """Drop unencrypted packets on exactly these tunnels. Errors: Internal."""

    async def block_unknown_peers(self, ports: Collection[int]) -> bool:
        """Block encrypted tunnels from sending to nodes with no IPsec policy, using only XFRM.

        `require_encryption` also does this. Returns whether a blocking policy was missing.
        Errors:  Internal.
        """
        ...

    async def read_encrypted_vnis(self) -> set[int]:
        """Return the VNIs of the tunnels that require encryption. Errors: Internal."""
        ...

    async def read_associations(self) -> esp.XfrmConfig:
        """Return the engine's XFRM states and policies. Errors: Internal."""
        ...

    async def max_packets_sent(self) -> int:
        """Return the highest packet count of the outbound XFRM states. Errors: Internal."""
        ...

    async def update_associations(self, change: esp.XfrmConfigChange) -> None:
        """Apply a change. Deleting an absent entry is not an error. Errors: Internal."""


class NftTransaction(Struct, frozen=True):
    """An nftables transaction for the sandbox `key`."""

    key: str
    namespace_path: str
    script: str


class NftRunner(Protocol):
    """Runs nftables commands in namespaces. Transactions of one sandbox run in call order."""

    async def run(self, key: str, namespace_path: str, script: str) -> None:
        """Run a transaction in the namespace. Errors: Internal; the table is unchanged."""

    async def run_all(self, transactions: Sequence[NftTransaction]) -> dict[str, SkepError]:
        """Run a transaction in each of several sandboxes; return the errors by key."""
        ...

    async def read_target_weights(
        self, namespace_path: str, table: str
    ) -> dict[str, dict[str, int]]:
        """Return each target's number of map entries (its weight), by VIP or published port.

        A published port has the form "tcp . 80", and its targets "10.0.0.2 . 80". Returns {} if
        there is no such table. Errors: Internal.
        """
        ...

    async def read_elements(
        self, namespace_path: str, table: str, family: str = INET, *, with_maps: bool = False
    ) -> set[str]:
        """Return the elements of the table's sets, such as "senders4 4789 . 4097 . 10.0.0.1".

        Skips interval sets. `with_maps` adds map elements: "routes4 80 : 10.0.0.1 . 81".
        Returns an empty set if there is no such table. Errors: Internal.
        """
        ...

    async def read_counters(
        self, namespace_path: str, table: str, sets: Sequence[str]
    ) -> Mapping[str, Mapping[tuple[str, int], int]]:
        """Return the packet counts of a bridge-family table, by set name and (address, port).

        Skips missing sets. Errors: Internal.
        """
        ...

    def close(self, key: str) -> None:
        """Release a sandbox's cached nftables context, if any."""


class HealthPorts(Protocol):
    """Host ports that report how many tasks of a service this node has."""

    async def set_counts(self, counts: Mapping[int, tuple[str, int]]) -> None:
        """Serve only these ports. `counts` maps a port to (service name, local task count).

        A port in use by another program is skipped, and tried again at the next call.
        """
