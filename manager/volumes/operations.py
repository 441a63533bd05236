"""Create, list, inspect, update and remove cluster volumes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec import UNSET
from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.tables import VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from manager.state.objects.volume import Volume
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.task_state import reject_task
from manager.state.versions import effective_version
from manager.volumes.core.placement import describe_volume_use
from manager.volumes.core.publications import abandon
from manager.volumes.core.spec import apply_update, check_name, normalize_spec, resolve_secrets
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict, NoSuchVolume, Unavailable
from skep.api.ids import new_object_id
from skep.api.types.cluster_volumes import ClusterVolume, ClusterVolumeSpec, PublishStatus
from skep.api.types.objects import Annotations, Driver, ObjectVersion
from skep.api.types.volumes import Volume as ApiVolume
from skep.process.times import to_api_time


async def create_volume(
    store: Store,
    find_plugin: Callable[[str], Awaitable[object]],
    annotations: Annotations,
    driver: Driver,
    spec: ClusterVolumeSpec,
) -> ApiVolume:
    """Store a volume, whose storage the leader then creates. Errors: InvalidSpec, Conflict."""
    name, volume_id = annotations.Name, new_object_id()
    check_name("volume", name)
    spec = normalize_spec(spec)
    if driver.Name in ("", "local"):
        raise InvalidSpec("a cluster volume needs --driver with the name of a CSI plugin")
    try:
        await find_plugin(driver.Name)
    except Unavailable as error:
        raise InvalidSpec(error.message) from error

    def change(tx: Transaction) -> Volume:
        if other := tx.volumes.find(name=name):
            state = "is still being removed" if other.is_removed else "already exists"
            raise Conflict(f"the cluster volume {other.name} {state}")
        resolved = resolve_secrets(tx, name, spec)
        return tx.volumes.create(
            Volume(id=volume_id, annotations=annotations, driver=driver, spec=resolved)
        )

    created = await store.update(change)
    return to_api(store.view().volumes.get(volume_id) or created)


async def update_volume(store: Store, ref: str, version: int, spec: ClusterVolumeSpec) -> None:
    """Set a volume's availability. `drain` stops its tasks and detaches it from removed nodes.

    Errors:  NoSuchVolume, InvalidSpec, StaleVersion.
    """

    def change(tx: Transaction) -> None:
        stored = find_volume(tx, ref)
        volume = replace(stored, spec=apply_update(stored.spec, spec))
        if spec.Availability == "drain":
            for publication in volume.publications.values():
                for task_id in publication.tasks:
                    reject_task(tx, task_id, f"the volume {volume.name} was drained")
            volume = abandon(volume, tx.nodes, is_confirmed=True)
        expected = effective_version(store, VOLUMES, stored, version, lambda state: state.spec)
        tx.volumes.update(volume, version=expected)

    await store.update(change)


async def remove_volume(store: Store, ref: str, *, force: bool) -> None:
    """Have the plugin delete a volume. With `force`, forget the volume and keep its storage.

    Even `force` fails while tasks use the volume, since a new volume with the same name would get
    the same storage.
    Errors:  NoSuchVolume, Conflict.
    """

    def change(tx: Transaction) -> None:
        volume = find_volume(tx, ref)
        for publication in volume.publications.values():
            # A detach that has not failed is still in progress, and must not be interrupted.
            if publication.tasks or (force and not publication.error):
                raise Conflict(
                    f"volume {volume.name} {describe_volume_use(tx, volume, publication)}"
                )
        if volume.spec.Availability != "drain" and (service := _find_mounting_service(tx, volume)):
            raise Conflict(
                f"volume {volume.name} is in use by the service {service}: remove the service, or "
                "set the volume's availability to drain"
            )
        if force:
            tx.volumes.remove(volume.id)
        else:
            tx.volumes.update(replace(volume, is_removed=True))

    await store.update(change)


def _find_mounting_service(tx: Transaction, volume: Volume) -> str:
    """Return the name of a service that may mount the volume, even if no task uses it now."""
    for service in tx.services:
        for mount in () if service.is_removed else list_cluster_mounts(service.spec.TaskTemplate):
            prefix, placeholder, _ = (mount.Source or "").lower().partition("{{")
            for source in (volume.name.lower(), f"group:{volume.spec.Group.lower()}"):
                if source.startswith(prefix) if placeholder else source == prefix:
                    return service.spec.Name
    return ""


def find_volume(state: View | Transaction, ref: str) -> Volume:
    """Return a volume by its full id or exact name. Errors: NoSuchVolume.

    Prefixes are not matched, since requests for missing local volumes also arrive here.
    """
    volume = state.volumes.get(ref) or state.volumes.find(name=ref)
    if volume is None or ref not in (volume.id, volume.name):
        raise NoSuchVolume(ref)
    return volume


def to_api(volume: Volume) -> ApiVolume:
    """Convert a volume to its API representation; `Status` contains the plugin's errors."""
    publications = volume.publications.values()
    errors = {volume.error, *(publication.error for publication in publications)} - {""}
    status = {"Errors": sorted(errors), "Removing": volume.is_removed}
    return ApiVolume(
        Name=volume.name,
        CreatedAt=to_api_time(volume.meta.created_ns),
        Driver=volume.driver.Name,
        Labels=volume.annotations.Labels,
        Options=volume.driver.Options,
        Scope="global",
        Status={key: value for key, value in status.items() if value} or UNSET,
        ClusterVolume=ClusterVolume(
            ID=volume.id,
            Version=ObjectVersion(Index=volume.meta.version_index),
            CreatedAt=to_api_time(volume.meta.created_ns),
            UpdatedAt=to_api_time(volume.meta.updated_ns),
            Spec=volume.spec,
            Info=volume.info,
            PublishStatus=[
                PublishStatus(NodeID=p.node_id, State=p.state.value, PublishContext=p.context)
                for p in publications
            ],
        ),
    )
