"""List the named volumes in which a service's tasks may keep data on their node."""

from __future__ import annotations

from msgspec import Struct

from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import SourceExpander, list_mounts
from skep.api.labels.volume_use import get_volume_use
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.tasks import TaskSpec

_NODE_LOCAL_STORAGE_TYPES = (VolumeStorage.LOCAL, VolumeStorage.PLUGIN)


class VolumeMount(Struct, frozen=True):
    """A mount of a named volume, with the placeholders of its name filled in."""

    name: str
    target: str
    is_writable: bool
    storage: VolumeStorage
    is_cache: bool


def has_named_volumes(template: TaskSpec) -> bool:
    """Return whether a task mounts any named volume."""
    return any(map(_is_named_volume, list_mounts(template)))


def list_service_mounts(service: Service, slot: int) -> list[VolumeMount]:
    """Return the named volumes that a slot's next task will mount."""
    spec = service.spec
    return _list_volumes(
        spec.TaskTemplate, SourceExpander(spec.Name, spec.Labels, service.id), slot
    )


def list_task_mounts(task: Task) -> list[VolumeMount]:
    """Return the named volumes that a task mounts."""
    expander = SourceExpander(task.service_name, task.service_labels, task.service_id)
    return _list_volumes(task.spec, expander, task.api_slot)


def list_data_volumes(task: Task) -> list[str]:
    """Return the volumes that a task writes to, unless its spec puts them on shared storage."""
    mounts = list_task_mounts(task)
    names = (m.name for m in mounts if m.is_writable and m.storage in _NODE_LOCAL_STORAGE_TYPES)
    return [*dict.fromkeys(names)]


def has_data_on_node(task: Task) -> bool:
    """Return whether moving a task could lose data. Cache volumes are ignored."""
    mounts = list_task_mounts(task)
    return any(
        m.is_writable and m.storage in _NODE_LOCAL_STORAGE_TYPES and not m.is_cache for m in mounts
    )


def _list_volumes(template: TaskSpec, expander: SourceExpander, slot: int) -> list[VolumeMount]:
    """Return the named volume mounts, omitting any whose name depends on the task or the node."""
    return [
        VolumeMount(name, mount.Target, not mount.ReadOnly, _get_storage(mount), _is_cache(mount))
        for mount in filter(_is_named_volume, list_mounts(template))
        if (name := expander.expand(mount.Source or "", slot))
    ]


def _is_named_volume(mount: Mount) -> bool:
    return mount.Type == "volume" and bool(mount.Source)


def _is_cache(mount: Mount) -> bool:
    return get_volume_use(mount) is VolumeUse.CACHE


def _get_storage(mount: Mount) -> VolumeStorage:
    if get_volume_use(mount) is VolumeUse.REMOTE:
        return VolumeStorage.SHARED
    driver = mount.VolumeOptions.DriverConfig if mount.VolumeOptions else None
    if not driver:
        return VolumeStorage.LOCAL
    return classify_storage(driver.Name or "", driver.Options or {})
