"""Decide whether a rollback may change a declared database's major version.

An older server cannot read newer files. A newer one fails on the files, or converts them for good,
which only a deploy with an accepted hazard may do. So the database keeps its whole spec: a stack's
rollback skips it, a user's rollback of the service is refused, and a failed update pauses.
"""

from __future__ import annotations

from manager.orchestrator.core.readiness import has_only_started
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.database_versions import (
    find_data_version,
    find_spec_version,
    list_upgrades,
)
from manager.state.queries.images import get_image
from manager.state.queries.stacks import has_stack_default
from skep.api.behavior_changes.v0_6 import MAJOR_VERSIONS
from skep.api.cluster_errors import FailedPrecondition
from skep.api.labels.table.databases import DATABASE
from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import RECIPES, Recipe
from skep.api.recipes.versions import MajorVersion, read_tag
from skep.api.types.services import ServiceSpec


def explain_kept_version(state: View | Transaction, service: Service, target: ServiceSpec) -> str:
    """Return why a database cannot roll back to `target`; "" if it can, or is no database."""
    recipe = RECIPES.get(DATABASE.read(service.spec.Labels))
    if recipe is None or not has_stack_default(state, service.spec, MAJOR_VERSIONS):
        return ""
    wanted, files = find_spec_version(state, recipe, target), _find_files_version(state, service)
    if wanted is None or files is None:
        return ""
    if wanted.is_older_than(files):
        return f"it keeps {recipe.title} {files}, since {wanted} cannot read its files"
    if files.is_older_than(wanted) and _is_upgrade(state, service, target, recipe, files):
        return f"it keeps {recipe.title} {files}, since only a deploy takes its files to {wanted}"
    return ""


def reject_other_version(tx: Transaction, service: Service, target: ServiceSpec) -> None:
    """Refuse the rollback of a database that must keep its spec. Errors: FailedPrecondition."""
    if reason := explain_kept_version(tx, service, target):
        raise FailedPrecondition(
            f"service {service.spec.Name} is not rolled back: {reason}. To change it, edit the "
            "stack's file and run `skep deploy`"
        )


def _find_files_version(state: View | Transaction, service: Service) -> MajorVersion | None:
    for operation in list_upgrades(state, service):
        is_forward = operation.is_active and not operation.rollback_cause
        if operation.upgrade and is_forward and operation.is_irreversible:
            return MajorVersion((operation.upgrade.plan.new_version,))
    return find_data_version(state, service)


def _is_upgrade(
    state: View | Transaction,
    service: Service,
    target: ServiceSpec,
    recipe: Recipe,
    files: MajorVersion,
) -> bool:
    """Return whether a newer server would get files that the present, older one has worked on.

    Otherwise the rollback may be the way out of a failed downgrade, or return to other files.
    """
    template = service.spec.TaskTemplate
    tag = read_tag(recipe, get_image(template))
    tasks = (t for t in state.unfiltered.tasks.by(service=service.id) if t.spec == template)
    return (
        not (tag and tag.differs_from(files))  # such tags count something else
        and any(task.running_ns and not has_only_started(task) for task in tasks)
        and _list_data_sources(service.spec) <= _list_data_sources(target)
    )


def _list_data_sources(spec: ServiceSpec) -> set[str]:
    database = find_database(spec.TaskTemplate, spec.Labels, None)
    return {mount.Source or "" for mount in database.list_mounts()} if database else set()
