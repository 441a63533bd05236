"""Find the containers that still use a cluster volume."""

from __future__ import annotations

from agent.core.task_to_container import LABEL_PREFIX
from engine.containers.store import ContainerStore


def list_volume_users(store: ContainerStore, publication_id: str) -> set[str]:
    """Return the task id of each running container on a publication; "" if it is no task."""
    return {
        (record.config.Labels or {}).get(f"{LABEL_PREFIX}task.id", "")
        for record in store.all()
        if record.state.has_process
        and (
            any(publication_id in mount.source for mount in record.mounts)
            or any(publication_id in d.PathOnHost for d in record.host_config.Devices or ())
        )
    }
