"""Build the list of published volumes that a node receives."""

from __future__ import annotations

from collections.abc import Container

from manager.state.core.query import View
from manager.state.objects.volume import Volume
from skep.api.types.cluster_volumes import AssignedVolume, PublishState, VolumeInfo
from skep.api.types.tasks import TaskState


def list_assigned_volumes(view: View, node_id: str) -> list[AssignedVolume]:
    """Return all publications on a node."""
    volumes = view.volumes.by(node=node_id)
    tasks = (view.tasks.get(id_) for v in volumes for id_ in v.publications[node_id].tasks)
    active_ids = {task.id for task in tasks if task and task.status.State <= TaskState.RUNNING}
    return [to_assigned(v, node_id, active_ids, read_secrets(view, v)) for v in volumes]


def to_assigned(
    volume: Volume, node_id: str, active_task_ids: Container[str], secrets: dict[str, str]
) -> AssignedVolume:
    """Return one publication. It has the secrets only while the node may mount the volume."""
    publication = volume.publications[node_id]
    return AssignedVolume(
        ID=publication.id,
        VolumeID=volume.id,
        Name=volume.name,
        Driver=volume.driver.Name,
        AccessMode=volume.mode,
        Info=volume.info or VolumeInfo(),
        State=publication.state,
        PublishContext=publication.context,
        Secrets=secrets if publication.state is PublishState.PUBLISHED else {},
        TaskIDs=[id_ for id_ in publication.tasks if id_ in active_task_ids],
        EndedTaskIDs=[id_ for id_ in publication.tasks if id_ not in active_task_ids],
        ControllerErr=publication.controller_error,
        NodeErr=publication.node_error,
    )


def read_secrets(view: View, volume: Volume) -> dict[str, str]:
    """Return the newest values of a volume's secrets, by the plugin's keys."""
    return {
        reference.Key: secret.spec.Data.decode(errors="replace")
        for reference in volume.spec.Secrets
        if (secret := view.secrets.find(name=reference.Secret))
    }
