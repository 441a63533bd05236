"""The cluster object: its spec, certificate authority and keys. There is exactly one."""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.distribution.trust import TrustPolicy
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import SwarmSpec


class RootRotation(Struct, frozen=True, kw_only=True):
    """The new root CA during a root rotation, in PEM. `key` is "" with an external CA."""

    certificate: str
    key: str = ""
    cross_signed: str = ""

    def __repr__(self) -> str:
        return "RootRotation(...)"  # keeps the private key out of logs


class ExpiringToken(Struct, frozen=True):
    """A join token, its role, and its expiry in nanoseconds since the epoch."""

    token: str
    role: NodeRole
    expires_ns: int

    def __repr__(self) -> str:
        return f"ExpiringToken(role={self.role.value!r}, expires_ns={self.expires_ns})"


class RootCA(Struct, frozen=True, kw_only=True):
    """The cluster's root CA, in PEM, and the join tokens.

    key:          the private key; "" with an external CA.
    digest:       the digest of the certificate, which join tokens contain.
    rotation:     set while a root rotation is in progress.
    last_forced:  the last `ForceRotate` value of the spec that was applied.
    expiring_tokens:  the current and previous join tokens, if token expiry is enabled.
    """

    certificate: str = ""
    key: str = ""
    digest: str = ""
    worker_token: str = ""
    manager_token: str = ""
    rotation: RootRotation | None = None
    last_forced: int = 0
    expiring_tokens: list[ExpiringToken] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"RootCA(digest={self.digest!r}, is_rotating={self.rotation is not None})"


class NetworkKey(Struct, frozen=True, kw_only=True):
    """An encryption key of overlay networks.

    `subsystem` is `ipsec`. `clock` is a Lamport time: newer keys have higher values. `created_ns`
    is in nanoseconds since the epoch.
    """

    subsystem: str
    algorithm: int = 0
    key: bytes = b""
    clock: int = 0
    created_ns: int = 0

    def __repr__(self) -> str:
        return f"NetworkKey(subsystem={self.subsystem!r}, clock={self.clock})"


class LastAllocated(Struct, frozen=True, kw_only=True):
    """The last subnet and VXLAN id assigned to a network, "" and 0 if there was none.

    Allocation continues after these values instead of reusing released values, which some nodes
    may still have configured.
    """

    vni: int = 0
    subnet4: str = ""
    subnet6: str = ""


class FormerNode(Struct, frozen=True, kw_only=True):
    """A node that the cluster had before it was restored from a repository."""

    id: str
    hostname: str
    labels: dict[str, str] = field(default_factory=dict)


class ClusterWireGuard(Struct, frozen=True, kw_only=True):
    """The cluster's progress towards the setting of its WireGuard label.

    previous_phase:  the phase of nodes that have not confirmed `phase` yet.
    last_address:    the address that was assigned last. Allocation continues after it, since a
                     node without a session may still know a removed node by its address.
    """

    phase: WireGuardPhase = WireGuardPhase.OFF
    previous_phase: WireGuardPhase = WireGuardPhase.OFF
    last_address: str = ""


class ApiAuthority(Struct, frozen=True, kw_only=True):
    """A CA that signs server certificates for the API's TLS port, in PEM."""

    certificate: str
    key: str

    def __repr__(self) -> str:
        return "ApiAuthority(...)"  # keeps the private key out of logs


class ApiAuthorities(Struct, frozen=True, kw_only=True):
    """The CAs of the API's TLS port. `fingerprint` is the SHA-256 of the managers' CA, in hex."""

    managers: ApiAuthority
    workers: ApiAuthority
    fingerprint: str


class Downtime(Struct, frozen=True, kw_only=True):
    """A period in which no manager has led the cluster."""

    start_ns: int
    end_ns: int


class Cluster(StoredObject, frozen=True, kw_only=True):
    """The cluster.

    removed_nodes:  maps the id of each removed node to the expiry time of its certificate, in ns.
    unlock_key:     unlocks a restarted manager if autolock (`AutoLockManagers`) is enabled.
    compatibility_level:  None until schema 4; read it with `state/queries/compatibility.py`.
    backup_writer_id:     marks the snapshots that this cluster may delete. A restored cluster gets
                          a new one, since the original may still run.
    former_nodes:   the nodes from before a restore whose places no new node has taken.
    backups_paused_ns:  the time of a restore from a repository, until the next backup of the
                    cluster. Meanwhile no schedule writes or deletes snapshots.
    api_authorities:  None until a node asks for a certificate for the API's TLS port.
    downtimes:      the last periods for which the cluster was off, oldest first.
    running_ns:     when a leader last wrote only to show that the cluster was not off.
    """

    spec: SwarmSpec = field(default_factory=SwarmSpec)
    root: RootCA = field(default_factory=RootCA)
    unlock_key: bytes = b""
    removed_nodes: dict[str, int] = field(default_factory=dict)
    network_keys: list[NetworkKey] = field(default_factory=list)
    network_key_clock: int = 0
    address_pools: list[str] = field(default_factory=list)
    subnet_size: int = 24
    data_path_port: int = 4789
    last_allocated: LastAllocated = field(default=LastAllocated(), name="last_given")
    trust_policy: TrustPolicy | None = None
    compatibility_level: CompatibilityLevel | None = None
    backup_writer_id: str = ""
    former_nodes: list[FormerNode] = field(default_factory=list)
    backups_paused_ns: int = 0
    api_authorities: ApiAuthorities | None = None
    wireguard: ClusterWireGuard = ClusterWireGuard()
    downtimes: tuple[Downtime, ...] = ()
    running_ns: int = 0

    def __repr__(self) -> str:
        return f"Cluster(id={self.id!r}, meta={self.meta!r})"
