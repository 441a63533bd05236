"""Find a service's declared database, with the image's settings that its tasks have reported."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.images import get_image
from skep.api.behavior_changes.v0_6 import IMAGES_IN_RECIPES
from skep.api.databases import declares_database
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec

_INVENTORIES_SCHEMA: Final = 6


def find_service_database(
    state: View | Transaction, spec: ServiceSpec, image: ImageSettings | None = None
) -> DeclaredDatabase | None:
    """Return the database whose recipe a service's backups follow.

    image:  a client's reading of the image, which counts until a task has reported it.
    """
    if not declares_database(spec.Labels):
        return None
    is_disabled = is_change_disabled(state, IMAGES_IN_RECIPES)
    image = None if is_disabled else find_reported_image(state, spec) or image
    database = find_database(spec.TaskTemplate, spec.Labels, image)
    return database and replace(database, has_older_loader=state.schema < _INVENTORIES_SCHEMA)


def find_task_database(state: View | Transaction, task: Task) -> DeclaredDatabase | None:
    """Return the database that a task runs."""
    image = None if is_change_disabled(state, IMAGES_IN_RECIPES) else task.status.Image
    return find_database(task.spec, task.service_labels, image)


def find_reported_image(state: View | Transaction, spec: ServiceSpec) -> ImageSettings | None:
    """Return the settings of a spec's image, if a task of its service has reported them."""
    state, reference = state.unfiltered, get_image(spec.TaskTemplate)
    service = state.services.find(name=spec.Name)
    tasks = [
        task
        for task in (state.tasks.by(service=service.id) if service else ())
        if task.status.Image and get_image(task.spec) == reference
    ]
    # A tag without a digest may have meant another image for an older task.
    return max(tasks, key=lambda task: task.meta.created_ns).status.Image if tasks else None
