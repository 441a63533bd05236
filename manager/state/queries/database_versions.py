"""Find the major version of a database's files, and that of a spec's server."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.databases import find_reported_image
from manager.state.queries.images import get_image
from manager.state.queries.volume_operations import VolumeBusy
from skep.api.labels.table.databases import DATABASE
from skep.api.recipes.recipe import RECIPES, Recipe
from skep.api.recipes.versions import MajorVersion, find_version
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec


def find_data_version(state: View | Transaction, service: Service) -> MajorVersion | None:
    """Return the version of the last server that has worked on a database's present files."""
    if (recipe := RECIPES.get(DATABASE.read(service.spec.Labels))) is None:
        return None
    claims = state.unfiltered.claims.by(service=service.spec.Name)
    points = (point for claim in claims for point in claim.restores.values())
    restored_ns = max((point.copies_ns for point in points), default=0)
    tasks = [t for t in state.unfiltered.tasks.by(service=service.id) if t.running_ns > restored_ns]
    last = max(tasks, key=lambda task: task.running_ns, default=None)
    return find_version(recipe, get_image(last.spec), last.status.Image) if last else None


def find_spec_version(
    state: View | Transaction, recipe: Recipe, spec: ServiceSpec, image: ImageSettings | None = None
) -> MajorVersion | None:
    """Return the version of a spec's image. `image` is a client's reading of it."""
    reference = get_image(spec.TaskTemplate)
    version = find_version(recipe, reference, find_reported_image(state, spec) or image)
    if version is not None or (service := state.services.find(name=spec.Name)) is None:
        return version
    # A built image has no telling tag, and the history of tasks is short.
    for upgrade in (operation.upgrade for operation in list_upgrades(state, service)):
        if upgrade and get_image(upgrade.old.spec.TaskTemplate) == reference:
            return MajorVersion((upgrade.plan.old_version,))
    return None


def list_upgrades(state: View | Transaction, service: Service) -> list[VolumeOperation]:
    """Return a database's major upgrades, recent ones too."""
    operations = state.unfiltered.volume_operations.by(owner=get_owner(service))
    return [o for o in operations if o.upgrade and o.upgrade.old.id == service.id]


def find_active_upgrade(state: View | Transaction, service: Service) -> VolumeOperation | None:
    """Return a database's major upgrade that is in progress."""
    return next((o for o in list_upgrades(state, service) if o.is_active), None)


def check_not_upgrading(state: View | Transaction, service: Service) -> None:
    """Refuse to change a service whose upgrade will replace its spec. Errors: VolumeBusy."""
    if upgrade := find_active_upgrade(state, service):
        raise VolumeBusy(upgrade)
