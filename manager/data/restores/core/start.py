"""Store a planned restore as an operation, and describe it to the client."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from manager.data.core.groups import DataGroup
from manager.data.operations.core.machine import list_overlapping, start_operation
from manager.data.restores.core.clients import iter_client_warnings
from manager.data.restores.core.doubts import iter_doubts
from manager.data.restores.core.snapshots import StoredSnapshot, render_snapshot
from manager.data.restores.core.volumes import build_new_claim
from manager.orchestrator.claims.core.binding import store_claim
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import check_not_dissolving
from manager.orchestrator.core.database_passwords import list_managed_passwords, list_password_ids
from manager.secrets.core.password_rotation import list_carrying_secrets
from manager.secrets.core.variables import parse_or_empty
from manager.services.core.backup_admission import is_database_of
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, node_volume_id
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.objects.secret import Secret
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.replication import find_member_secret
from manager.state.queries.secret_versions import (
    get_current_since_ns,
    get_original_name,
    list_versions,
)
from skep.api.errors import Conflict
from skep.api.labels.secret_variables import find_env_files
from skep.api.types.data.restores import PlannedVolume, RestorePlan
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS, from_api_time, to_api_time


def start_restore(
    tx: Transaction, operation_id: str, restore: Restore, group: DataGroup, target: Node
) -> RestorePlan:
    """Store the operation, with a claim for each volume that has none. Errors: VolumeBusy.

    The claims come first, because only a claim's tasks can be stopped, and kept from starting.
    """
    check_not_dissolving(tx, group.claims)
    if not group.slots and (member := next((c for c in group.claims if c.last_role), None)):
        raise Conflict(
            f"{member.name} was a member of a replication group, whose other members would undo "
            f"the restore: first deploy {member.service_name} again, or delete the volumes of all "
            "members with `skep volume rm`"
        )
    home = tx.nodes.get(group.node_id) or target
    new_claims = [
        store_claim(tx, build_new_claim(volume, group, home))
        for volume in restore.volumes
        if not any(volume.name in claim.sources for claim in group.claims)
    ]
    operation = VolumeOperation(
        id=operation_id,
        kind=VolumeOperationKind.RESTORE,
        owner=restore.volumes[0].owner if restore.volumes else group.claims[0].owner,
        volumes=[volume.name for volume in restore.volumes],
        claim_ids=[claim.id for claim in (*group.claims, *new_claims)],
        source_node_id=group.node_id,
        target_node_id=target.id,
        restore=replace(restore, new_claim_ids=[claim.id for claim in new_claims]),
    )
    warnings = [f"this cancels the {other.title}" for other in list_overlapping(tx, operation)]
    plan = describe_restore(tx, start_operation(tx, operation), tx.now_ns)
    return replace(
        plan,
        Services=sorted({slot.name for slot in group.slots}),
        Warnings=[*warnings, *_iter_warnings(tx, restore, group)],
    )


def describe_restore(state: State, operation: VolumeOperation, now_ns: int) -> RestorePlan:
    """Return the volumes and the node of a stored restore."""
    volumes = operation.restore.volumes if operation.restore else []
    listed = [volume for volume in volumes if volume.name in operation.subjects]
    other_ids = {volume.node_id for volume in volumes} - {volume.node_id for volume in listed}
    has_data = any(not volume.is_empty for volume in listed)
    return RestorePlan(
        Volumes=[_describe_volume(state, operation, volume, now_ns) for volume in listed],
        OtherNodes=sorted(get_node_name(state, id_) for id_ in other_ids if has_data),
        Stack=operation.owner,
        Node=get_node_name(state, operation.target_node_id),
        OperationID=operation.id,
    )


def _describe_volume(
    state: State, operation: VolumeOperation, volume: RestoredVolume, now_ns: int
) -> PlannedVolume:
    stored = volume.snapshot and StoredSnapshot(volume.snapshot, volume.repository)
    loader = volume.load and state.services.get(volume.load.service_id)
    standby = volume.standby
    return PlannedVolume(
        Name=volume.name,
        Snapshot=render_snapshot(stored, now_ns) if stored else None,
        Copy=standby.name if standby else volume.copy,
        StandbyTime=to_api_time(standby.time_ns) if standby else "",
        StandbyAgeSeconds=max(now_ns - standby.time_ns, 0) // SECOND_NS if standby else 0,
        Node=volume.node_id and get_node_name(state, volume.node_id),
        LoadedBy=loader.spec.Name if loader else "",
        Replaces=[
            get_node_name(state, node_id)
            for node_id in dict.fromkeys((operation.source_node_id, *operation.target_node_ids))
            if node_volume_id(node_id, volume.name) in state.node_volumes
        ],
    )


def _iter_warnings(tx: Transaction, restore: Restore, group: DataGroup) -> Iterator[str]:
    yield from iter_doubts(tx, restore.volumes)
    yield from iter_client_warnings(tx, restore, group)
    for volume in restore.volumes:
        loader = volume.load and tx.services.get(volume.load.service_id)
        if loader and all(slot.name != loader.spec.Name for slot in group.slots):
            yield (
                f"no service of {volume.name} can load the dump, so {loader.spec.Name} does: the "
                "new database gets the users and passwords that this service would give it"
            )
        if volume.snapshot and (names := _list_newer_secrets(tx, volume, group)):
            noun = "secret" if len(names) == 1 else "secrets"
            yield (
                f"the snapshot of {volume.name} is older than the {noun} {', '.join(names)}: if "
                "the data stores that password, set it there again after the restore"
            )


def _list_newer_secrets(state: State, volume: RestoredVolume, group: DataGroup) -> list[str]:
    """Return the secrets of a volume's services that have changed since its snapshot.

    A database stores the passwords of its clients, so the other services of its stack count too.
    """
    time_ns = from_api_time(volume.snapshot.Time) if volume.snapshot else 0
    is_dump = volume.snapshot is not None and volume.snapshot.IsDump
    stacks = {slot.stack for slot in group.slots if is_dump or is_database_of(slot, volume.name)}
    clients = (service for stack in stacks if stack for service in state.services.by(owner=stack))
    specs = [*(slot.spec for slot in group.slots), *(service.spec for service in clients)]
    containers = (spec.TaskTemplate.ContainerSpec for spec in specs)
    references = (ref for container in containers if container for ref in container.Secrets)
    env_files = (file for s in specs for file in find_env_files(s.TaskTemplate, s.Labels))
    env_ids = {source.id for source in env_files}
    managed_ids = _iter_managed_password_ids(state, volume, group, env_ids)
    ids = {ref.SecretID for ref in references}.difference(managed_ids)
    secrets = filter(None, map(state.secrets.get, ids))
    newer = (secret for secret in secrets if get_current_since_ns(secret) > time_ns)
    databases = [s.spec for s in group.slots if is_database_of(s, volume.name)]
    return sorted(
        {
            get_original_name(secret)
            for secret in newer
            if secret.id not in env_ids
            or not _differs_only_in(
                state, secret, time_ns, _list_managed_variables(state, secret, databases, specs)
            )
        }
    )


def _list_managed_variables(
    state: State, env_file: Secret, databases: Sequence[ServiceSpec], specs: Sequence[ServiceSpec]
) -> set[str]:
    """Return the variables of an env file with a password that a recipe sets, or with a copy."""
    search, names = PasswordSearch(state, specs), set[str]()
    for database in filter(list_managed_passwords, databases):
        if env_file.id in list_password_ids(database.TaskTemplate, database.Labels):
            names.update(list_managed_passwords(database))
        names.update(
            copy.variable
            for account in list_accounts(state, database).values()
            for spec in specs
            for copy in search.find_copies(spec, account)
            if copy.is_certain and copy.source and copy.source.id == env_file.id
        )
    return names


def _differs_only_in(state: State, env_file: Secret, time_ns: int, variables: set[str]) -> bool:
    """Return whether a kept version shows that no other variable has changed since a time."""
    earlier = {
        record.number: version
        for version in list_versions(state.secrets, get_original_name(env_file))
        for record in version.records
        if record.created_ns <= time_ns
    }
    if not (earlier and variables):
        return False
    old, new = (parse_or_empty(v.spec.Data) for v in (earlier[max(earlier)], env_file))
    return {name for name, _ in old.items() ^ new.items()} <= variables


def _iter_managed_password_ids(
    state: State, volume: RestoredVolume, group: DataGroup, env_ids: set[str]
) -> Iterator[str]:
    """Yield the secrets with a password that a recipe sets. An env file may hold more."""
    for slot in group.slots:
        if source := find_member_secret(slot.spec):  # the primary sets this password itself
            yield source.id
        if is_database_of(slot, volume.name) and list_managed_passwords(slot.spec):
            for secret_id in list_password_ids(slot.spec.TaskTemplate, slot.spec.Labels) - env_ids:
                yield secret_id
                if secret := state.secrets.get(secret_id):
                    yield from {copy.id for copy in list_carrying_secrets(state, secret)} - env_ids
