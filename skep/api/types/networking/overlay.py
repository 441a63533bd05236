"""The overlay network state that managers send to nodes: members, services, keys and updates.

Only managers and agents use these types; `protos/overlay.py` defines their wire format.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.cluster_networks import ClusterNetwork, PortConfig
from skep.api.types.networking.gateway import HttpRoute


def probe_partner_id(node_id: str) -> str:
    """Return the id under which a node's ingress address is sent to the nodes that probe it."""
    return f"{node_id}+probe"


def canary_side_id(service_id: str) -> str:
    """Return the id of the overlay service whose targets are a rollout's canary tasks."""
    return f"{service_id}+new"


class Member(Struct, frozen=True, kw_only=True):
    """An endpoint on an overlay network: a task, a standalone container, or a node itself.

    `addresses` have no prefix length, IPv4 first; `node_address` is its node's tunnel endpoint.
    """

    id: str
    names: tuple[str, ...] = ()
    addresses: tuple[str, ...]
    node_id: str = ""
    node_address: str = ""


class OverlayGroup(Struct, frozen=True):
    """A replication group's members, healthy or not, and the primary that the managers know."""

    member_ids: tuple[str, ...] = ()
    primary_id: str = ""

    def select_targets(self, targets: Mapping[str, int], primary_id: str) -> dict[str, int]:
        """Return the primary, or else the targets from a spec without the role probe."""
        if primary_id in self.member_ids:
            return {primary_id: 1}
        return {id_: weight for id_, weight in targets.items() if id_ not in self.member_ids}


class OverlayService(Struct, frozen=True, kw_only=True):
    """A service on an overlay network.

    names:         the service's name, followed by its aliases.
    addresses:     its VIPs, without prefix length. If empty, the names use DNS round robin.
    targets:       the weight of each member that may receive traffic.
    ports:         the ports published on all nodes; set only on the ingress network.
    port_subnets:  maps each address-restricted (protocol, port) to the subnets it listens on.
    is_local_only: a node forwards incoming connections only to its local targets.
    health_port:   the port on which each node reports its number of local targets; 0 for none.
    http:          a route that the gateway serves; nodes without a gateway use the weights.
    group:         if set, only its primary gets connections, and `targets` serve `tasks.NAME`.
    drain_s:       how long connections to targets with weight 0 stay open; at least a few seconds.
    """

    id: str
    names: tuple[str, ...]
    addresses: tuple[str, ...] = ()
    targets: Mapping[str, int] = {}
    ports: tuple[PortConfig, ...] = ()
    port_subnets: Mapping[tuple[str, int], tuple[str, ...]] = {}
    is_local_only: bool = False
    health_port: int = 0
    http: HttpRoute | None = None
    group: OverlayGroup | None = None
    drain_s: int = 0

    def is_guarded_port(self, port: PortConfig) -> bool:
        """Return whether a published port has a guard, so that only the gateway may serve it."""
        return (
            self.http is not None
            and self.http.options.has_guard
            and port.TargetPort in (self.http.port, *self.http.extra_ports)
            and port.Protocol in ("", "tcp")
        )


def with_canaries(service: OverlayService, task_ids: Iterable[str]) -> OverlayService:
    """Replace the canaries of a service's HTTP route, if that is in a rollout."""
    if service.http is None or service.http.split is None:
        return service
    split = replace(service.http.split, canaries=tuple(sorted(task_ids)))
    return replace(service, http=replace(service.http, split=split))


class TargetsChange(Struct, frozen=True, kw_only=True):
    """An incremental update that adds, reweights or removes some of a service's targets.

    canaries:  the added targets that join the canaries of the service's HTTP route.
    """

    service_id: str
    targets: Mapping[str, int] = {}
    removed: tuple[str, ...] = ()
    canaries: tuple[str, ...] = ()

    def apply_to(self, targets: Mapping[str, int]) -> dict[str, int]:
        """Return the targets after the change."""
        updated = {**targets, **self.targets}
        for member_id in self.removed:
            updated.pop(member_id, None)
        return updated

    def update_canaries(self, service: OverlayService) -> OverlayService:
        """Return the service with the canaries that its HTTP route has after the change."""
        if service.http is None or service.http.split is None:
            return service
        kept_ids = set(service.http.split.canaries).difference(self.removed)
        return with_canaries(service, kept_ids.union(self.canaries))


class NetworkUpdate(Struct, frozen=True, kw_only=True, weakref=True):
    """An update of one network: a full snapshot if `network` is set, a deletion if `is_gone` is.

    `targets` holds changes to otherwise unchanged services; apply it after `services`.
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
    """An encryption key for overlay networks. `clock` is a Lamport time: higher is newer."""

    clock: int
    secret: bytes

    def __repr__(self) -> str:
        return f"OverlayKey(clock={self.clock})"


class OverlayUpdate(Struct, frozen=True, kw_only=True):
    """An update of a node's overlay networks.

    is_complete: this is a full snapshot, so the node removes all other networks.
    keys:        replaces all encryption keys, unless it is None.
    sequence:    the sequence number, which the node returns to acknowledge the update.
    """

    is_complete: bool = False
    networks: tuple[NetworkUpdate, ...] = ()
    keys: tuple[OverlayKey, ...] | None = None
    sequence: int = 0


class PropagationStatus(Struct, frozen=True):
    """The result of waiting for overlay updates to propagate.

    is_settled: all nodes have applied the current state.
    is_draining: the task that is about to stop must keep running to finish its requests.
    """

    is_settled: bool
    is_draining: bool = False


class AttachmentAddresses(Struct, frozen=True):
    """A standalone container's attachment: the network, and its addresses there in CIDR form."""

    network: ClusterNetwork
    addresses: tuple[str, ...]
