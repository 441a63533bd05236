"""Create or open a manager's state: init a cluster, restore a backup, join, or restart."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import structlog
from msgspec.structs import replace

from manager.allocator.core.host_networks import choose_default_pools
from manager.ca.core.signer import get_signer
from manager.ca.external_issuer import CfsslIssuer, ExternalIssuerFailed
from manager.ca.issue import roots_pem, sign
from manager.ca.issuer import ExternalIssuer, Issuer
from manager.data.cluster.core.restore import end_operations, give_up_nodes
from manager.data.repositories.core.records import forget_writer_id
from manager.networks.operations import add_network, new_ingress_network
from manager.previews.core.countdown import renew_previews
from manager.raft.members import MemberAddress
from manager.startup.join import fetch_unlock_key
from manager.startup.options import InitConfig, ManagerOptions
from manager.state.core.codec import FieldReader
from manager.state.core.errors import UnreadableState
from manager.state.core.migrate import SCHEMA
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot
from manager.state.core.transaction import Transaction
from manager.state.directory import OpenedRaftLog, StateDirectory, StoreSnapshot
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.swarm.backup_file import AesGcmBackupCodec, BadBackup
from manager.swarm.init import (
    find_former_node,
    list_former_managers,
    new_cluster,
    new_node,
    remove_former_managers,
)
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.ids import new_object_id
from skep.api.swarm_errors import SwarmLocked
from skep.pki.certificates import CertificateRole, Identity, new_csr
from skep.pki.channels import Credentials
from skep.pki.keyring import KEY_FILE, DamagedKeys
from skep.pki.keys import key_to_pem, new_key
from skep.pki.manager_channel import PrepareChannels
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

TransactionCallback = Callable[[Transaction], None]


@dataclass(frozen=True, slots=True)
class BootstrapResult:
    """The opened state. `create_initial_objects` runs once this manager is the leader."""

    identity: Identity
    log: OpenedRaftLog
    create_initial_objects: TransactionCallback | None = None


async def bootstrap(
    state: StateDirectory,
    options: ManagerOptions,
    init_config: InitConfig,
    issuer: Issuer,
    prepare_channels: PrepareChannels,
    clock: Clock,
) -> BootstrapResult:
    """Create or open the manager's state, depending on the start mode in `options`.

    Errors:  InvalidArgument for a bad init config, which leaves nothing on disk; SwarmLocked
             while the keys are locked; LogDamaged; Conflict if the directory has other content.
    """
    if options.init:
        return await _init_cluster(state, options, init_config, issuer)
    identity = await state.identity()
    local_member = MemberAddress(identity.node_id, options.advertise)
    if options.join and not await state.has_log():
        unlock_key = None
        if not state.keys.is_open:
            unlock_key = await fetch_unlock_key(
                state.unencrypted_credentials, options.join, prepare_channels, clock
            )
        return BootstrapResult(identity, await state.create_member(local_member, unlock_key))
    if not state.keys.is_open:
        if not await state.is_locked():
            raise DamagedKeys(str(state.directory / KEY_FILE), "is missing")
        raise SwarmLocked
    raft_log = await state.open(local_member, force=options.force_new_cluster)
    return BootstrapResult(identity, raft_log)


async def _init_cluster(
    state: StateDirectory, options: ManagerOptions, init_config: InitConfig, issuer: Issuer
) -> BootstrapResult:
    node_id = new_object_id()
    old_managers: Sequence[Node] = ()
    if init_config.Backup:
        cluster, snapshot, old_managers = await asyncio.to_thread(_read_backup, init_config)
    else:
        cluster, snapshot = new_cluster(new_object_id(), init_config.Request, issuer), None
        if init_config.Networks is not None and not init_config.Request.DefaultAddrPool:
            cluster = replace(cluster, address_pools=choose_default_pools(init_config.Networks))
    identity = Identity(node_id, CertificateRole.MANAGER, cluster.id)
    credentials = await issue_first_credentials(
        cluster, identity, issuer, CfsslIssuer(lambda: None)
    )
    node = new_node(
        node_id, init_config.Request.Availability, init_config.Description, credentials.chain
    )
    node = _restore_labels(node, old_managers, options.advertise)

    def create_initial_objects(tx: Transaction) -> None:
        if snapshot is None:
            # Start at the newest schema, or the cluster would seem to be from an older release.
            tx.raise_schema(SCHEMA)
            tx.clusters.create(replace(cluster, compatibility_level=NEWEST_LEVEL))
            tx.nodes.create(_set_first_node_address(node, init_config, options.advertise))
            add_network(tx, new_ingress_network())
        else:
            end_operations(tx)
            renew_previews(tx)
            if init_config.IsFromRepository:
                give_up_nodes(tx)
            remove_former_managers(tx)
            tx.nodes.create(node)
            forget_writer_id(tx)

    local_member = MemberAddress(node_id, options.advertise)
    raft_log = await state.create_cluster(
        local_member, credentials, cluster.unlock_key or None, snapshot
    )
    return BootstrapResult(identity, raft_log, create_initial_objects)


def _set_first_node_address(node: Node, init_config: InitConfig, advertise: str) -> Node:
    """Set the node's address and host networks, which ingress needs before the node registers."""
    if init_config.Networks is None:
        return node
    status = replace(node.status, Addr=advertise.rpartition(":")[0].strip("[]"))
    return replace(node, status=status, host_networks=init_config.Networks)


def _restore_labels(node: Node, old_managers: Sequence[Node], address: str) -> Node:
    """Copy the labels of this machine's former node from the backup.

    The labels of the other former managers are lost, so they are logged.
    """
    former_node = find_former_node(old_managers, node.description.Hostname, address)
    for manager in old_managers:
        if manager is not former_node and manager.spec.Labels:
            log.warning(
                "restore.labels_gone",
                hostname=manager.description.Hostname,
                labels=" ".join(f"{key}={value}" for key, value in manager.spec.Labels.items()),
            )
    if former_node is None:
        return node
    return replace(node, spec=replace(node.spec, Labels=former_node.spec.Labels))


def _read_backup(init_config: InitConfig) -> tuple[Cluster, StoreSnapshot, Sequence[Node]]:
    """Read a backup; return its cluster object, its store snapshot and its manager nodes.

    Errors:  BadBackup, BadBackupKey.
    """
    chunks = tuple(AesGcmBackupCodec().open(Path(init_config.Backup), init_config.BackupKey))
    try:
        view = View(decode_snapshot(chunks, FieldReader()))
    except UnreadableState as error:
        raise BadBackup(error.message) from error
    cluster = next(iter(view.clusters), None)
    if cluster is None:
        raise BadBackup("it holds no cluster")
    return cluster, StoreSnapshot(chunks, view.version), list_former_managers(view.nodes)


async def issue_first_credentials(
    cluster: Cluster, identity: Identity, issuer: Issuer, external_issuer: ExternalIssuer
) -> Credentials:
    """Return the first manager's credentials, signed locally or by an external CA.

    If the external CAs fail, fall back to the root CA key if the cluster has it, as Docker does.
    Errors:  ExternalIssuerFailed.
    """
    key = new_key()
    config, csr = cluster.spec.CAConfig, new_csr(key)
    try:
        chain = await sign(issuer, external_issuer, cluster.root, config, csr, identity)
    except ExternalIssuerFailed as error:
        if not get_signer(cluster.root).key:
            raise
        log.warning("ca.first_certificate_signed_locally", reason=error.message)
        local_config = replace(config, ExternalCAs=[])
        chain = await sign(issuer, external_issuer, cluster.root, local_config, csr, identity)
    return Credentials(roots=roots_pem(cluster.root), chain=chain, key=key_to_pem(key))
