"""Overlay networks as managers describe them to nodes: members, services, keys and updates.

Only managers and agents use these types: `protos/overlay.py` has their messages.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from api.types.cluster_networks import ClusterNetwork, PortConfig
from api.types.gateway import HttpRoute


class Member(Struct, frozen=True, kw_only=True):
    """An endpoint on a network: of a task, of another container, or of a node itself.

    `addresses` have no prefix length, IPv4 first; `node_address` is its node's tunnel endpoint.
    """

    id: str
    names: tuple[str, ...] = ()
    addresses: tuple[str, ...]
    node_id: str = ""
    node_address: str = ""


class OverlayService(Struct, frozen=True, kw_only=True):
    """A service on a network: its name, then aliases, and virtual IPs without prefix length.

    `targets` are the members that may receive traffic, with their weights. Without a virtual
    address, the names resolve to the targets in turn. `ports` are published on all nodes; only
    services on the ingress network have them. With `is_local_only`, a node sends its clients only
    to its own targets. On `health_port`, each node reports their number; 0 for none. With `http`,
    a node's gateway takes the connections to that port; a node without one uses the weights.
    """

    id: str
    names: tuple[str, ...]
    addresses: tuple[str, ...] = ()
    targets: Mapping[str, int] = {}
    ports: tuple[PortConfig, ...] = ()
    is_local_only: bool = False
    health_port: int = 0
    http: HttpRoute | None = None


class TargetsChange(Struct, frozen=True, kw_only=True):
    """New targets of a service with their weights, and removed ones."""

    service_id: str
    targets: Mapping[str, int] = {}
    removed: tuple[str, ...] = ()

    def applied(self, before: Mapping[str, int]) -> dict[str, int]:
        """Return the targets after the change."""
        after = {**before, **self.targets}
        for member_id in self.removed:
            after.pop(member_id, None)
        return after


class NetworkUpdate(Struct, frozen=True, kw_only=True):
    """Changes of one network. With `network` set it is complete; with `is_gone` it is a removal.

    `targets` change services that otherwise stay the same; apply them after `services`.
    """

    network_id: str
    is_gone: bool = False
    network: ClusterNetwork | None = None
    members: tuple[Member, ...] = ()
    removed_members: tuple[str, ...] = ()
    services: tuple[OverlayService, ...] = ()
    removed_services: tuple[str, ...] = ()
    targets: tuple[TargetsChange, ...] = ()

    def __bool__(self) -> bool:
        return self != NetworkUpdate(network_id=self.network_id)


class OverlayKey(Struct, frozen=True):
    """A key of encrypted networks; a higher `clock` means a newer key."""

    clock: int
    secret: bytes

    def __repr__(self) -> str:
        return f"OverlayKey(clock={self.clock})"


class OverlayUpdate(Struct, frozen=True, kw_only=True):
    """Changes by network. If it `is_complete`, the node has no other networks.

    `keys` replaces all keys, unless it is None. The node confirms the update by its number,
    `sequence`.
    """

    is_complete: bool = False
    networks: tuple[NetworkUpdate, ...] = ()
    keys: tuple[OverlayKey, ...] | None = None
    sequence: int = 0


class Settled(Struct, frozen=True):
    """Whether all nodes have the present state, and whether a task must still finish requests."""

    is_settled: bool
    is_draining: bool = False


class AttachmentAddresses(Struct, frozen=True):
    """A standalone container's attachment: the network, and its addresses there in CIDR form."""

    network: ClusterNetwork
    addresses: tuple[str, ...]
