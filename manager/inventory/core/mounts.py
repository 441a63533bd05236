"""List the named volumes in which a service's tasks may keep data on their node."""

from __future__ import annotations

from msgspec import Struct

from api.container_templates import TemplateContext, expand_container
from api.errors import SkepError
from api.templates.limits import Budget
from api.types.claims import VolumeUse, get_volume_use
from api.types.container_spec import ContainerSpec
from api.types.containers import Mount
from api.types.node_volumes import VolumeStorage, classify_storage
from api.types.tasks import TaskSpec
from manager.core.objects.service import Service
from manager.core.objects.task import Task

_STORAGES_ON_NODES = (VolumeStorage.LOCAL, VolumeStorage.PLUGIN)


class VolumeMount(Struct, frozen=True):
    """A mount of a named volume, with the placeholders of its name filled in."""

    name: str
    target: str
    is_writable: bool
    storage: VolumeStorage
    is_cache: bool


def has_named_volumes(template: TaskSpec) -> bool:
    """Return whether a task mounts any named volume."""
    container = template.ContainerSpec
    return container is not None and any(map(_is_named_volume, container.Mounts))


def list_service_mounts(service: Service, slot: int) -> list[VolumeMount]:
    """Return the named volumes that a slot's next task will mount."""
    spec = service.spec
    return _list_mounts(spec.TaskTemplate, service.id, spec.Name, spec.Labels, slot)


def list_task_mounts(task: Task) -> list[VolumeMount]:
    """Return the named volumes that a task mounts."""
    return _list_mounts(
        task.spec, task.service_id, task.service_name, task.service_labels, task.api_slot
    )


def list_data_volumes(task: Task) -> list[str]:
    """Return the volumes that a task writes to, unless its spec puts them on shared storage."""
    mounts = list_task_mounts(task)
    names = (m.name for m in mounts if m.is_writable and m.storage in _STORAGES_ON_NODES)
    return [*dict.fromkeys(names)]


def has_data_on_node(task: Task) -> bool:
    """Return whether a move could lose some of a task's data. A cache does not count."""
    mounts = list_task_mounts(task)
    return any(m.is_writable and m.storage in _STORAGES_ON_NODES and not m.is_cache for m in mounts)


def _list_mounts(
    template: TaskSpec, service_id: str, service_name: str, labels: dict[str, str], slot: int
) -> list[VolumeMount]:
    """Return the mounts, except those whose name changes with the task or the node."""
    container = template.ContainerSpec
    mounts = [] if container is None else filter(_is_named_volume, container.Mounts)
    named = ((_expand(m.Source or "", service_id, service_name, labels, slot), m) for m in mounts)
    return [
        VolumeMount(name, mount.Target, not mount.ReadOnly, _get_storage(mount), _is_cache(mount))
        for name, mount in named
        if name
    ]


def _expand(source: str, service_id: str, name: str, labels: dict[str, str], slot: int) -> str:
    if "{{" not in source:
        return source
    container = ContainerSpec(Mounts=[Mount(Type="volume", Source=source)])
    names = set()
    for other in ("a", "b"):
        context = TemplateContext(
            service_id=service_id, service_name=name, service_labels=labels, task_slot=str(slot),
            task_id=other, task_name=other,
            node_id=other, node_hostname=other, node_os=other, node_architecture=other,
        )  # fmt: skip
        try:
            expanded = expand_container(container, context, Budget(is_stored=True))
        except SkepError:  # the node refuses such a task, and says why
            return ""
        names.add(expanded.Mounts[0].Source or "")
    return names.pop() if len(names) == 1 else ""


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
