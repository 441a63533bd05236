"""Define a restored volume: its owner, its labels, and the command that loads its dump."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.core.groups import DataGroup
from manager.data.core.locations import DataLocation, UnknownVolume, locate_data
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.inventory.core.locations import has_volume
from manager.inventory.core.mounts import list_task_mounts
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    get_task_consumer,
)
from manager.orchestrator.claims.core.mounts import to_data_mount
from manager.services.core.backup_settings import BackupSettings, find_backup_settings
from manager.state.core.additions import FIELDS
from manager.state.objects.claim import Claim, source_claim_id
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.restore import DumpLoad, RestoredVolume
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import is_up
from manager.state.queries.scopes import find_stack_scope, get_access_policy
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_live_task
from skep.api.access.fields.references import check_name_unlisted
from skep.api.access.ownership import check_name, choose_owner
from skep.api.access.rights import Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.errors import Conflict
from skep.api.labels.table.backups import BACKUP_LOAD
from skep.api.labels.table.services import VOLUME_CLAIM
from skep.api.mount_targets import clean_target
from skep.api.types.containers import Mount
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.data.volume_steps import Snapshot
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


def find_location(state: State, name: str, rights: Rights | Unrestricted) -> DataLocation | None:
    """Return where a volume is; None if nowhere. Errors: Conflict if it is on several nodes."""
    try:
        return locate_data(state, name, rights)
    except UnknownVolume:
        return None


def choose_new_owner(
    state: State, rights: Rights | Unrestricted, name: str, source: str, source_owner: str
) -> str:
    """Return the stack of a volume that does not exist yet. Errors: Conflict, PermissionDenied."""
    owner = _infer_owner(state, rights, name, source, source_owner)
    if rights is UNRESTRICTED:
        return owner
    if not rights.allows("create", "volume", owner):
        owner = choose_owner(rights, "volume", name, "")
    scope = rights.get_scope(owner)
    if scope is not None and name not in scope.Volumes:
        check_name(rights, "volume", name, owner)
        check_name_unlisted(rights.scopes, "volume", name)
    cluster = state.unfiltered
    is_taken = cluster.claims.count(source=name) or cluster.node_volumes.count(volume=name)
    # A namesake must not keep a team from restoring its own volume. The two get different nodes.
    if is_taken and name != source and not name.startswith(f"{owner}_"):
        raise Conflict(f"another scope has a volume named {name}: use another name")
    return owner


def _infer_owner(
    state: State, rights: Rights | Unrestricted, name: str, source: str, source_owner: str
) -> str:
    policy = get_access_policy(state)
    if policy is not None and (stack := ScopeIndex(policy.Scopes).find_reserving_stack(name)):
        return stack
    if name == source:
        return source_owner
    # `shop_rows` restored as `staging_rows` belongs to the stack `staging`, deployed or not.
    suffix = source.removeprefix(source_owner)
    if source_owner and suffix.startswith("_") and name.endswith(suffix):
        return name.removesuffix(suffix)
    prefix = name.partition("_")[0]
    return prefix if list_services(state, prefix) or rights is not UNRESTRICTED else ""


def define_volume(
    state: State,
    name: str,
    owner: str,
    group: DataGroup,
    stored: StoredSnapshot | None,
    *,
    is_raw: bool = False,
) -> RestoredVolume:
    """Return a volume as its services would create it. Errors: Conflict."""
    mounts = _list_volume_mounts(group.slots, name)
    labels = {NAMESPACE_LABEL: owner} if owner else {}
    for options in (mount.VolumeOptions for mount in mounts if mount.VolumeOptions):
        driver = options.DriverConfig
        storage = driver and classify_storage(driver.Name or "", driver.Options or {})
        if driver and (storage is not VolumeStorage.LOCAL or driver.Options):
            raise Conflict(
                f"the volume {name} has a driver or options, and only plain local volumes can be "
                "restored: use --as with another name, and copy the files"
            )
        labels = {**(options.Labels or {}), **labels}
    claim_name = next((claim.name for claim in group.claims if name in claim.sources), name)
    volume = RestoredVolume(name=name, owner=owner, labels=labels | {VOLUME_CLAIM.name: claim_name})
    if stored is None:
        return volume
    load = _find_load(state, volume, stored) if stored.snapshot.IsDump and not is_raw else None
    snapshot = fit_to_schema(state, stored.snapshot)
    return replace(volume, repository=stored.repository, snapshot=snapshot, load=load)


def fit_to_schema(state: State, snapshot: Snapshot) -> Snapshot:
    """Drop the fields that older managers cannot store. A newer node may have listed them."""
    blank = Snapshot(ID="", Time="", Volume="")
    names = (name for name, schema in FIELDS[Snapshot].items() if state.schema < schema)
    return replace(snapshot, **{name: getattr(blank, name) for name in names})


def list_loaders(state: State, volumes: Sequence[RestoredVolume]) -> list[VolumeConsumer]:
    """Return the services that load the volumes' dumps."""
    services = (state.services.require(v.load.service_id) for v in volumes if v.load)
    return [*filter(None, (get_service_consumer(state, service) for service in services))]


def check_no_other_users(state: State, node_id: str, names: Sequence[str]) -> None:
    """Refuse volumes that a task mounts without following their claims. Errors: Conflict."""
    for task in filter(is_live_task, state.tasks.by(node=node_id)):
        consumer = get_task_consumer(state, task)
        followed = {mount.source for mount in consumer.mounts} if consumer else set()
        if used := ({mount.name for mount in list_task_mounts(task)} - followed) & {*names}:
            raise Conflict(
                f"{task.service_name} mounts {min(used)} without a home, as a global service or a "
                "cache does, so a restore would not stop it: remove that service or scale it to 0 "
                "first"
            )


def build_new_claim(volume: RestoredVolume, group: DataGroup, node: Node) -> Claim:
    """Return the claim that gives a volume a home."""
    name = volume.name
    match = re.match(r"([^.]+)\.([0-9]{1,9})\.", name)
    if match and is_anonymous_volume_name(match[1], int(match[2]), name):
        service_name, slot = match[1], int(match[2])
    else:
        users = (s.name for s in group.slots if any(mount.source == name for mount in s.mounts))
        service_name, slot = next(users, ""), 0
    return Claim(
        id=source_claim_id(volume.owner or service_name, name),
        service_name=service_name,
        slot=slot,
        node_id=node.id,
        hostname=node.description.Hostname,
        owner=volume.owner,
        source=name,
        volumes=[name],
    )


def _list_volume_mounts(slots: Sequence[VolumeConsumer], name: str) -> list[Mount]:
    return [
        mount
        for slot in slots
        for mount in list_mounts(slot.spec.TaskTemplate)
        if (data := to_data_mount(slot.spec, slot.slot, mount)) and data.source == name
    ]


def find_own_load(state: State, name: str, owner: str) -> DumpLoad | None:
    """Return the load command of a volume's service, if it has one. Errors: Conflict."""
    settings = find_backup_settings(state, name, owner)
    service = state.services.find(name=settings.service_name) if settings.load else None
    is_own = find_stack_scope(state, get_owner(service)) is find_stack_scope(state, owner)
    if service is None or not is_own:
        return None
    return DumpLoad(
        service_id=service.id,
        slot=settings.slot or 1,
        target=_require_target(settings),
        command=settings.load,
    )


def _find_load(state: State, volume: RestoredVolume, stored: StoredSnapshot) -> DumpLoad:
    """Return the load command of the volume's own service, or else of the snapshot's service."""
    snapshot = stored.snapshot
    for name, owner in ((volume.name, volume.owner), (snapshot.Volume, snapshot.Owner)):
        if load := find_own_load(state, name, owner):
            return load
    raise Conflict(
        f"the snapshot {stored.short_id} of {snapshot.Volume} is a dump, and no service that "
        f"mounts {volume.name} has the label {BACKUP_LOAD.name}: "
        f"{_suggest_deploy(state, volume)}; or get the dump as a file with "
        f"`skep volume restore {snapshot.Volume} --raw --as NAME`"
    )


def _suggest_deploy(state: State, volume: RestoredVolume) -> str:
    """Return how to get a service that loads the dump, while no client sees an empty database."""
    claims = state.claims.by(source=volume.name)
    claim = next((c for c in claims if c.owner == volume.owner and volume.name in c.volumes), None)
    if claim is not None and (
        not is_up(state.nodes.get(claim.node_id))
        or has_volume(state, claim.node_id, volume.name) is False
    ):
        return (
            "run `skep stack deploy --detach` with that label, and repeat this command while the "
            "deploy waits for the volume"
        )
    return (
        "deploy that service with the label, but without its clients, and repeat the restore "
        "with --replace"
    )


def _require_target(settings: BackupSettings) -> str:
    if not settings.target:
        raise Conflict(
            f"only the image of {settings.service_name} knows the path of {settings.volume}, so "
            "its dump cannot be loaded: add that path to the service's volumes"
        )
    return clean_target(settings.target)
