"""The stored kinds of objects and their indexes.

To add a kind: write its Struct in `manager/state/objects`, add a `Table(...)` here and to TABLES,
and add a line each to `query.View` and `transaction.Transaction`. Apply, watch, snapshot and
restore need no change.

The `content` index is keyed by the ids of the secrets and configs that an object refers to.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from typing import Any
from zlib import crc32

from manager.state.core.endpoint_keys import list_endpoint_keys
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.table_types import T, Table, TableIndex
from manager.state.objects.access import AccessSettings, StoredCredential, StoredUser, UsedIdToken
from manager.state.objects.alert import AlertQueue
from manager.state.objects.backup import BackupRepository, VolumeBackup
from manager.state.objects.certificate import AcmeAccount, Certificate
from manager.state.objects.claim import Claim
from manager.state.objects.cluster import Cluster
from manager.state.objects.config import Config
from manager.state.objects.image import LocalImage
from manager.state.objects.machine import NodeMachine
from manager.state.objects.meta import StoredObject
from manager.state.objects.network import Network
from manager.state.objects.node import Node, NodeVolume, VolumeInventory, intern_description
from manager.state.objects.owners import get_owner
from manager.state.objects.resource import Extension, Resource
from manager.state.objects.rollout import Rollout
from manager.state.objects.sealing_key import SealingKey
from manager.state.objects.secret import Revocation, Secret, SyncProblem
from manager.state.objects.service import Revision, Service
from manager.state.objects.signing_key import SigningKey
from manager.state.objects.stack import StackRevision
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.objects.task import Task, intern_status
from manager.state.objects.volume import Volume
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.cluster_errors import (
    ConfigExists,
    NoSuchConfig,
    NoSuchNode,
    NoSuchSecret,
    NoSuchService,
    NoSuchTask,
    SecretExists,
    ServiceExists,
)
from skep.api.errors import NoSuchNetwork
from skep.api.labels.backups import has_backup_settings
from skep.api.labels.certificate import get_certificate_settings, list_host_names
from skep.api.labels.standby_copies import map_standby_labels
from skep.api.reasons.nodes import NodeReason
from skep.api.types.nodes import NodeState
from skep.api.types.services import ServiceSpec


def _attribute_index(name: str) -> TableIndex[Any]:
    """Return an index on a string field. Objects with an empty value are not indexed."""
    get = attrgetter(name)

    def keys(item: StoredObject) -> tuple[str, ...]:
        value: str = get(item)
        return (value,) if value else ()

    return TableIndex(keys, (name,))


def _name_index(get: Callable[[T], str], field_name: str) -> TableIndex[T]:
    def keys(item: T) -> tuple[str, ...]:
        name = get(item)
        return (name.lower(),) if name else ()

    return TableIndex(keys, (field_name,), ignores_case=True)


def _label_index(get: Callable[[T], Mapping[str, str]], field_name: str) -> TableIndex[T]:
    """Index by labels, as `key` and as `key=value`."""

    def keys(item: T) -> list[str]:
        labels = get(item)
        return [*labels, *(f"{key}={value}" for key, value in labels.items())]

    return TableIndex(keys, (field_name,))


_spec_name = attrgetter("spec.Name")
_spec_labels = attrgetter("spec.Labels")
_annotated_name = attrgetter("annotations.Name")
_annotated_labels = attrgetter("annotations.Labels")


def _owner_keys(item: StoredObject) -> tuple[str, ...]:
    owner = get_owner(item)
    return (owner,) if owner else ()


_SPEC_INDEXES: dict[str, TableIndex[Any]] = {
    "name": _name_index(_spec_name, "spec"),
    "label": _label_index(_spec_labels, "spec"),
}
_OWNED_INDEXES: dict[str, TableIndex[Any]] = {
    **_SPEC_INDEXES,
    "owner": TableIndex(_owner_keys, ("spec", "owner")),
}
_ANNOTATION_INDEXES: dict[str, TableIndex[Any]] = {
    "name": _name_index(_annotated_name, "annotations"),
    "label": _label_index(_annotated_labels, "annotations"),
}


def _service_name(service: Service) -> str:
    """Return a service's name, or "" once it is removed, so that the name can be reused."""
    return "" if service.is_removed else service.spec.Name


def _service_name_keys(service: Service) -> tuple[str, ...]:
    name = _service_name(service)
    return (name.lower(),) if name else ()


def _host_keys(service: Service) -> tuple[str, ...]:
    return () if service.is_removed else list_host_names(service.spec.Labels)


def _https_host_keys(service: Service) -> tuple[str, ...]:
    return _host_keys(service) if get_certificate_settings(service.spec.Labels) else ()


def _endpoint_keys(service: Service) -> list[str]:
    specs = filter(None, (service.spec, service.previous_spec))
    return list_endpoint_keys(specs, service.endpoint.Ports)


def _lost_session_keys(node: Node) -> tuple[str, ...]:
    """Index the nodes that have lost their session but may still be serving traffic.

    The UNKNOWN state alone does not count, because such nodes usually reconnect soon.
    """
    is_lost = node.status.State == NodeState.DISCONNECTED or node.is_serving
    return ("lost",) if is_lost and NodeReason.DISK_FAULT not in node.reasons else ()


def _node_network_keys(node: Node) -> Sequence[str]:
    return [*{network.network_id for network in (*node.networks, *node.gateway_networks)}]


def _task_network_keys(task: Task) -> Sequence[str]:
    """Return the cluster networks of a task; node-local networks need no index."""
    if not task.networks:
        return ()
    return [
        network.network_id
        for network in task.networks
        if network.network_id not in NODE_LOCAL_NETWORKS
    ]


def _secret_and_config_ids(*specs: ServiceSpec | None) -> set[str]:
    return {id_ for spec in specs if spec for id_ in list_secret_and_config_ids(spec.TaskTemplate)}


def _service_content_keys(service: Service) -> list[str]:
    return [*_secret_and_config_ids(service.spec, service.previous_spec)]


def _task_content_keys(task: Task) -> list[str]:
    ids = list_secret_and_config_ids(task.spec)
    return ids if task.reload is None else [*ids, *task.reload.notified_ids]


def _stack_content_keys(revision: StackRevision) -> list[str]:
    snapshots = (revision.snapshot, revision.baseline)
    ids = _secret_and_config_ids(*(saved.spec for s in snapshots for saved in s.services.values()))
    return [*ids.union(content.id for snapshot in snapshots for content in snapshot.contents)]


def _container_keys(task: Task) -> tuple[str, ...]:
    container = task.status.ContainerStatus
    return (container_key(container.ContainerID),) if container and container.ContainerID else ()


def container_key(container_id: str) -> str:
    """Return a key for the `container` index. Many containers share a key, which saves memory."""
    return container_id[:3]


def _csr_keys(node: Node) -> tuple[str, ...]:
    return (request_key(node.certificate.request),) if node.certificate.request else ()


def request_key(csr: bytes) -> str:
    """Return a CSR's key in the `request` index. Different CSRs may share a key."""
    return str(crc32(csr))


def _replica_service_keys(task: Task) -> tuple[str, ...]:
    return (task.service_id,) if task.service_id and task.one_off is None else ()


def _one_off_service_keys(task: Task) -> tuple[str, ...]:
    return () if task.one_off is None else (task.service_id,)


def _slot_keys(task: Task) -> tuple[str, ...]:
    has_slot = task.service_id and task.slot and task.one_off is None
    return (slot_key(task.service_id, task.slot),) if has_slot else ()


def _pull_stack_keys(task: Task) -> tuple[str, ...]:
    """Index image pre-pull tasks by the name of the stack being deployed."""
    return (task.pull_for.rpartition(".")[0],) if task.pull_for else ()


def slot_key(service_id: str, slot: int) -> str:
    """Return a task's key in the `slot` index."""
    return f"{service_id}.{slot}"


def _bind_mount_scope_keys(claim: Claim) -> tuple[str, ...]:
    """Index bind mount claims by scope. A claim pins a task's data to a node."""
    return (claim.realm,) if claim.source.startswith("/") and claim.node_id else ()


def _anonymous_volume_slot_keys(claim: Claim) -> tuple[str, ...]:
    is_anonymous = claim.source and claim.slot and claim.node_id
    return (f"{claim.service_name}.{claim.slot}",) if is_anonymous else ()


def _backup_keys(service: Service) -> tuple[str, ...]:
    """Index the services that have backup labels, themselves, on a mount or from a recipe."""
    if service.is_removed or not has_backup_settings(service.spec):
        return ()
    is_templated = any("{{" in name for name in _mounted_volume_keys(service))
    return ("labelled", "templated") if is_templated else ("labelled",)


def _standby_keys(service: Service) -> tuple[str, ...]:
    return ("labelled",) if not service.is_removed and map_standby_labels(service.spec) else ()


def _mounted_volume_keys(service: Service) -> list[str]:
    container = service.spec.TaskTemplate.ContainerSpec
    mounts = container.Mounts if container is not None else ()
    return [*{mount.Source for mount in mounts if mount.Source and mount.Type == "volume"}]


CLUSTERS: Table[Cluster] = Table("cluster", Cluster, _SPEC_INDEXES, name=_spec_name)
NODES: Table[Node] = Table(
    "node",
    Node,
    {
        "name": _name_index(lambda node: node.description.Hostname, "description"),
        "label": _label_index(_spec_labels, "spec"),
        "role": TableIndex(lambda node: (node.role.value,), ("role",)),
        "wanted_role": TableIndex(lambda node: (node.spec.Role,), ("spec",)),
        "request": TableIndex(_csr_keys, ("certificate",)),
        "membership": TableIndex(lambda node: ("manager",) if node.manager else (), ("manager",)),
        "network": TableIndex(_node_network_keys, ("networks", "gateway_networks")),
        "session": TableIndex(_lost_session_keys, ("status", "is_serving")),
    },
    interners={"description": intern_description},
    not_found_error=NoSuchNode,
)
SERVICES: Table[Service] = Table(
    "service",
    Service,
    {
        **_OWNED_INDEXES,
        "name": TableIndex(_service_name_keys, ("spec", "is_removed"), ignores_case=True),
        "runtime": TableIndex(lambda service: (service.spec.TaskTemplate.Runtime,), ("spec",)),
        "content": TableIndex(_service_content_keys, ("spec", "previous_spec")),
        "endpoint": TableIndex(_endpoint_keys, ("spec", "previous_spec", "endpoint.Ports")),
        "mount": TableIndex(_mounted_volume_keys, ("spec",)),
        "backup": TableIndex(_backup_keys, ("spec", "is_removed")),
        "standby": TableIndex(_standby_keys, ("spec", "is_removed")),
        "host": TableIndex(_host_keys, ("spec", "is_removed")),
        "https_host": TableIndex(_https_host_keys, ("spec", "is_removed")),
    },
    name=_service_name,
    shared=frozenset({"spec", "previous_spec"}),  # a revision stores the same spec
    conflict_error=ServiceExists,
    not_found_error=NoSuchService,
)
TASKS: Table[Task] = Table(
    "task",
    Task,
    {
        "service": TableIndex(_replica_service_keys, ("service_id", "one_off")),
        "one_off": TableIndex(_one_off_service_keys, ("service_id", "one_off")),
        "node": _attribute_index("node_id"),
        "slot": TableIndex(_slot_keys, ("service_id", "slot", "one_off")),
        "container": TableIndex(_container_keys, ("status.ContainerStatus",)),
        "network": TableIndex(_task_network_keys, ("networks",)),
        "content": TableIndex(_task_content_keys, ("spec", "reload")),
        "pull": TableIndex(_pull_stack_keys, ("pull_for",)),
    },
    shared=frozenset({"spec", "service_labels", "endpoint", "log_driver"}),
    group=attrgetter("service_id"),
    interners={"status": intern_status},
    not_found_error=NoSuchTask,
)
NETWORKS: Table[Network] = Table(
    "network", Network, _OWNED_INDEXES, name=_spec_name, not_found_error=NoSuchNetwork
)
SECRETS: Table[Secret] = Table(
    "secret",
    Secret,
    _OWNED_INDEXES,
    name=_spec_name,
    conflict_error=SecretExists,
    not_found_error=NoSuchSecret,
)
CONFIGS: Table[Config] = Table(
    "config",
    Config,
    _OWNED_INDEXES,
    name=_spec_name,
    conflict_error=ConfigExists,
    not_found_error=NoSuchConfig,
)
VOLUMES: Table[Volume] = Table(
    "volume",
    Volume,
    {
        **_ANNOTATION_INDEXES,
        "group": _attribute_index("spec.Group"),
        "node": TableIndex(lambda volume: [*volume.publications], ("publications",)),
        "secret": TableIndex(lambda volume: [*{s.Secret for s in volume.spec.Secrets}], ("spec",)),
    },
    name=_annotated_name,
)
CLAIMS: Table[Claim] = Table(
    "claim",
    Claim,
    {
        "service": _name_index(lambda claim: claim.service_name, "service_name"),
        "source": TableIndex(lambda claim: [*{*claim.sources}], ("volumes", "reserved")),
        "source_name": TableIndex(lambda claim: [claim.name] if claim.source else [], ("source",)),
        "copy": TableIndex(lambda c: ["unready"] * c.has_unready_copy, ("data_copy", "volumes")),
        "node": _attribute_index("node_id"),
        "folders": TableIndex(_bind_mount_scope_keys, ("source", "node_id")),
        "unnamed": TableIndex(_anonymous_volume_slot_keys, ("source", "slot", "node_id")),
        "owner": _attribute_index("owner"),
    },
)
NODE_VOLUMES: Table[NodeVolume] = Table(
    "node_volume",
    NodeVolume,
    {
        "node": _attribute_index("node_id"),
        "volume": _attribute_index("name"),
        "origin": TableIndex(lambda copy: ("preview",) if copy.preview_id else (), ("preview_id",)),
        "owner": _attribute_index("owner"),
    },
    group=attrgetter("node_id"),
)
VOLUME_INVENTORIES: Table[VolumeInventory] = Table("volume_inventory", VolumeInventory, {})
NODE_MACHINES: Table[NodeMachine] = Table("node_machine", NodeMachine, {})
LOCAL_IMAGES: Table[LocalImage] = Table(
    "local_image",
    LocalImage,
    {
        "digest": _attribute_index("digest"),
        "node": TableIndex(lambda image: image.holder_ids, ("holder_ids",)),
        "owner": _attribute_index("owner"),
    },
)
_PRESENT_OWNER_INDEX: TableIndex[Any] = TableIndex(
    lambda item: [*filter(None, [get_owner(item)])], ("owner", "former_scope_id")
)
VOLUME_OPERATIONS: Table[VolumeOperation] = Table(
    "volume_operation",
    VolumeOperation,
    {
        "volume": TableIndex(lambda operation: operation.volumes, ("volumes",)),
        "claim": TableIndex(lambda o: o.claim_ids if o.is_active else [], ("phase", "claim_ids")),
        "owner": _PRESENT_OWNER_INDEX,
    },
)
VOLUME_BACKUPS: Table[VolumeBackup] = Table(
    "volume_backup",
    VolumeBackup,
    {
        "owner": _PRESENT_OWNER_INDEX,
        "volume": TableIndex(lambda record: [record.volume], ("volume",)),
    },
)
STANDBY_COPIES: Table[StandbyCopy] = Table(
    "standby_copy",
    StandbyCopy,
    {
        "owner": _attribute_index("owner"),
        "volume": TableIndex(lambda copy: [volume.name for volume in copy.volumes], ("volumes",)),
    },
)
BACKUP_REPOSITORIES: Table[BackupRepository] = Table(
    "backup_repository", BackupRepository, {"owner": _attribute_index("owner")}
)
ALERT_QUEUES: Table[AlertQueue] = Table("alert_queue", AlertQueue, {})
EXTENSIONS: Table[Extension] = Table(
    "extension", Extension, _ANNOTATION_INDEXES, name=_annotated_name
)
RESOURCES: Table[Resource] = Table(
    "resource",
    Resource,
    {**_ANNOTATION_INDEXES, "kind": _attribute_index("kind")},
    name=_annotated_name,
)

REVISIONS: Table[Revision] = Table(
    "revision",
    Revision,
    {
        "service": _attribute_index("service_id"),
        "content": TableIndex(lambda revision: [*_secret_and_config_ids(revision.spec)], ("spec",)),
        "endpoint": TableIndex(lambda revision: list_endpoint_keys([revision.spec]), ("spec",)),
    },
    shared=frozenset({"spec"}),
)

STACK_REVISIONS: Table[StackRevision] = Table(
    "stack_revision",
    StackRevision,
    {
        "stack": _attribute_index("stack"),
        "content": TableIndex(_stack_content_keys, ("snapshot", "baseline")),
    },
)
ROLLOUTS: Table[Rollout] = Table("rollout", Rollout, {})

CERTIFICATES: Table[Certificate] = Table("certificate", Certificate, {})
ACME_ACCOUNTS: Table[AcmeAccount] = Table("acme_account", AcmeAccount, {})
SIGNING_KEYS: Table[SigningKey] = Table("signing_key", SigningKey, {})
SEALING_KEYS: Table[SealingKey] = Table("sealing_key", SealingKey, {})
SYNC_PROBLEMS: Table[SyncProblem] = Table(
    "sync_problem", SyncProblem, {"stack": _attribute_index("stack")}
)
REVOCATIONS: Table[Revocation] = Table("revocation", Revocation, {})
ACCESS_SETTINGS: Table[AccessSettings] = Table("access_settings", AccessSettings, {})
USERS: Table[StoredUser] = Table(
    "user",
    StoredUser,
    {
        "name": _name_index(lambda stored: stored.user.Name, "user"),
        "subject": TableIndex(lambda stored: (stored.user.Subject,), ("user",)),
    },
    name=lambda stored: stored.user.Name,
)
CREDENTIALS: Table[StoredCredential] = Table(
    "credential",
    StoredCredential,
    {"user": TableIndex(lambda stored: (stored.credential.UserID,), ("credential",))},
)
USED_ID_TOKENS: Table[UsedIdToken] = Table("used_id_token", UsedIdToken, {})

TABLES: Mapping[str, Table[Any]] = {
    table.kind: table
    for table in (
        CLUSTERS, NODES, SERVICES, TASKS, NETWORKS, CLAIMS,
        SECRETS, CONFIGS, VOLUMES, EXTENSIONS, RESOURCES, REVISIONS, ROLLOUTS,
        CERTIFICATES, ACME_ACCOUNTS, SIGNING_KEYS, SYNC_PROBLEMS, STACK_REVISIONS,
        ACCESS_SETTINGS, USERS, CREDENTIALS, USED_ID_TOKENS,
        NODE_VOLUMES, VOLUME_INVENTORIES, LOCAL_IMAGES,
        VOLUME_OPERATIONS, VOLUME_BACKUPS, BACKUP_REPOSITORIES, ALERT_QUEUES, REVOCATIONS,
        STANDBY_COPIES, SEALING_KEYS, NODE_MACHINES,
    )
}  # fmt: skip
