"""Decide whether a node may fetch an image from its peers."""

from __future__ import annotations

from manager.dispatcher.core.assign import get_task_access
from manager.state.core.query import View
from manager.state.queries.images import get_image
from manager.state.queries.scopes import get_image_namespace
from manager.state.queries.task_state import is_active
from skep.api.image_mounts import iter_mounted_images
from skep.api.references import parse_normalized
from skep.api.types.distribution.cluster_images import ImageGrant


def is_needed_by_task(view: View, node_id: str, grant: ImageGrant) -> bool:
    """Return whether one of a node's tasks has the grant's image and its namespace."""
    namespace = get_image_namespace(view, grant.Owner, grant.Confinement)
    return any(
        image.endswith(f"@{grant.Digest}")
        and is_active(task)
        and parse_normalized(image).name == grant.Repository
        and get_image_namespace(view, *get_task_access(task, view)) == namespace
        for task in view.tasks.by(node=node_id)
        for image in (get_image(task.spec), *iter_mounted_images(task.spec))
    )
