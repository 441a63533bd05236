"""The one-off task that loads a dump into staging volumes.

It has the image, the environment and the secrets of its service, but none of its data and none of
its networks. A load command can thus neither write to the live volume nor call the live database.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.staged_tasks import (
    READABLE_LOG,
    is_harmless_mount,
    redirect_mount,
)
from manager.data.restores.core.load_script import build_load_script, is_below
from manager.runs.core.one_off import build_one_off
from manager.runs.core.placement import TaskLocation
from manager.services.core.backup_mounts import is_data_volume
from manager.state.objects.restore import DumpLoad, RestoredVolume
from manager.state.objects.service import Service
from manager.state.objects.task import OneOff, Task
from manager.state.queries.mounts import list_mounts
from skep.api.databases import declares_database, is_within
from skep.api.errors import Conflict
from skep.api.labels.backups import get_mount_backup_labels
from skep.api.labels.table.backups import BACKUP_DUMP, BACKUP_LOAD
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import IMAGE_OPTIONS_LABEL, find_database
from skep.api.recipes.recipe import INIT_SCRIPTS, Recipe
from skep.api.types.cluster.runs import OneOffRequest
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.data.volume_steps import DUMP_FILE
from skep.api.types.tasks import TaskState

_DUMP_FOLDER: Final = "/.skep-restore"
_STAGED_FOLDER: Final = "/.skep-staged"


def map_loaded_targets(
    service: Service, volumes: Sequence[RestoredVolume], load: DumpLoad
) -> dict[int, str]:
    """Return the path of each volume that a load fills, by the volume's index.

    Volumes with the same commands hold one database, such as its tables and its write-ahead log.
    """
    dump = _get_dump_command(service, load.target)
    return {
        index: other.target
        for index, other in enumerate(volume.load for volume in volumes)
        if other is not None
        and replace(other, target=load.target) == load
        and _get_dump_command(service, other.target) == dump
    }


def list_subpaths(service: Service, target: str) -> list[str]:
    """Return the folders that a service mounts of the volume at `target`."""
    options = (mount.VolumeOptions for mount in _list_volume_mounts(service, target))
    return [one.Subpath for one in options if one and one.Subpath]


def list_other_paths(service: Service, targets: Sequence[str]) -> list[str]:
    """Return where a service keeps data, apart from the volumes at `targets`."""
    loaded = [clean_target(m.Target) for t in targets for m in _list_volume_mounts(service, t)]
    paths = []
    for mount in list_mounts(service.spec.TaskTemplate):
        path = clean_target(mount.Target)
        is_folder = mount.Type != "volume" and not is_harmless_mount(mount)
        has_data = is_data_volume(mount) or (is_folder and any(is_below(path, t) for t in loaded))
        if has_data and path not in loaded:
            paths.append(path)
    return paths


def build_load_task(
    service: Service,
    load: DumpLoad,
    *,
    operation_id: str,
    node_id: str,
    data_volumes: Mapping[str, str],
    dump_volume: str,
    now_ns: int,
    permits_writes_below: bool,
    permits_differences: bool,
) -> Task:
    """Return the task that loads the dump in `dump_volume` into `data_volumes`, given by path."""
    template = service.spec.TaskTemplate.ContainerSpec
    assert template is not None
    staged = {target: f"{_STAGED_FOLDER}/{n}" for n, target in enumerate(data_volumes)}
    script = build_load_script(
        load.command,
        f"{_DUMP_FOLDER}/{DUMP_FILE}",
        staged,
        list_other_paths(service, [*staged]),
        permits_writes_below=permits_writes_below,
        permits_differences=permits_differences,
    )
    request = OneOffRequest(Entrypoint=["/bin/sh", "-c", script, "load"], Cmd=template.Args)
    task = build_one_off(service, request, TaskLocation(load.slot, node_id), load.task_id, now_ns)
    container = task.spec.ContainerSpec
    assert container is not None
    mounts = [
        *(_mount_read_only(volume, staged[target]) for target, volume in data_volumes.items()),
        *(
            redirect_mount(mount, volume)
            for target, volume in data_volumes.items()
            for mount in _list_volume_mounts(service, target)
        ),
        *(
            m
            for m in template.Mounts
            if is_harmless_mount(m) and clean_target(m.Target) not in staged
        ),
        _mount_read_only(dump_volume, _DUMP_FOLDER),
    ]
    container = replace(container, Mounts=mounts)
    if has_recipe_load(service, load):
        container = container if load.runs_init_scripts else _hide_init_scripts(container)
        if not (template.Command or template.Args):
            task = replace(task, service_labels=task.service_labels | {IMAGE_OPTIONS_LABEL: "true"})
    spec = replace(
        task.spec,
        ContainerSpec=container,
        Networks=[NetworkAttachmentConfig(Target="bridge")],
        LogDriver=READABLE_LOG,
    )
    return replace(
        task,
        spec=spec,
        desired_state=TaskState.COMPLETE,
        log_driver=READABLE_LOG,
        one_off=OneOff(operation_id=operation_id),
    )


def has_recipe_load(service: Service, load: DumpLoad) -> bool:
    """Return whether a load starts a database server by its recipe."""
    recipe = find_load_recipe(service, load)
    return bool(recipe and recipe.servers)


def find_load_recipe(service: Service, load: DumpLoad) -> Recipe | None:
    """Return the recipe whose command a load runs; None if the user has set the command."""
    database = find_database(service.spec.TaskTemplate, service.spec.Labels)
    return database.recipe if database and not _has_own_load(service, load.target) else None


def explain_load(task: Task | None) -> str:
    """Return what a load task does; "" once it has ended. Errors: Conflict if it cannot start."""
    if task is None or max(task.status.State, task.desired_state) > TaskState.COMPLETE:
        return ""
    if task.status.State is TaskState.PENDING and task.status.Err:
        raise Conflict(f"the task that loads the dump cannot start: {task.status.Err}")
    return "" if task.status.State is TaskState.COMPLETE else "loading the dump"


def _list_volume_mounts(service: Service, target: str) -> list[Mount]:
    """Return all mounts of the volume at `target`, which may be a `VOLUME` of the image."""
    mounts = [mount for mount in list_mounts(service.spec.TaskTemplate) if mount.Type == "volume"]
    at_target = (mount for mount in mounts if clean_target(mount.Target) == target)
    first = next(at_target, Mount(Type="volume", Target=target))
    return [first, *(m for m in mounts if m is not first and m.Source and m.Source == first.Source)]


def _get_own_labels(service: Service, target: str) -> dict[str, str]:
    return service.spec.Labels | get_mount_backup_labels(_list_volume_mounts(service, target)[0])


def _has_own_load(service: Service, target: str) -> bool:
    return BACKUP_LOAD.is_set(_get_own_labels(service, target))


def _get_dump_command(service: Service, target: str) -> str:
    # Without the label, only a recipe shows that two earlier dumps have the same content.
    has_recipe = declares_database(service.spec.Labels) and not _has_own_load(service, target)
    return BACKUP_DUMP.read(_get_own_labels(service, target)) or ("" if has_recipe else target)


def _hide_init_scripts(container: ContainerSpec) -> ContainerSpec:
    """Keep the image's entrypoint from creating the tables and users that the dump has too."""
    is_script = partial(is_within, folder=INIT_SCRIPTS)
    mounts = [mount for mount in container.Mounts if not is_script(mount.Target)]
    empty = Mount(Type="tmpfs", Target=INIT_SCRIPTS)
    return replace(
        container,
        Mounts=[*mounts, empty],
        Configs=[r for r in container.Configs if not (r.File and is_script(r.File.Name))],
        Secrets=[r for r in container.Secrets if not (r.File and is_script(r.File.Name))],
    )


def _mount_read_only(volume: str, target: str) -> Mount:
    options = VolumeOptions(NoCopy=True)
    return Mount(Type="volume", Source=volume, Target=target, ReadOnly=True, VolumeOptions=options)
