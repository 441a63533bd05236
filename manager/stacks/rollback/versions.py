"""Keep a database at the major version of its files, which no earlier server can read."""

from __future__ import annotations

from msgspec.structs import replace

from manager.stacks.core.members import take_snapshot
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.database_versions import (
    find_data_version,
    find_spec_version,
    list_upgrades,
)
from skep.api.labels.table.databases import DATABASE
from skep.api.recipes.recipe import RECIPES
from skep.api.recipes.versions import MajorVersion


def keep_versions(tx: Transaction, release: StackRevision) -> tuple[StackRevision, list[Remark]]:
    """Return a release whose baseline has the present spec of each upgraded database."""
    services, notes = {**release.baseline.services}, []
    for name, saved in release.baseline.services.items():
        service = tx.services.find(name=name)
        if service is None or (recipe := RECIPES.get(DATABASE.read(service.spec.Labels))) is None:
            continue
        earlier, present = find_spec_version(tx, recipe, saved.spec), _find_version(tx, service)
        if earlier is not None and present is not None and earlier.is_older_than(present):
            services[name] = take_snapshot(tx, release.stack).services[name]
            message = f"it keeps {recipe.title} {present}, since {earlier} cannot read its files"
            notes.append(Remark.warning(f"service {name}", message))
    return replace(release, baseline=replace(release.baseline, services=services)), notes


def _find_version(tx: Transaction, service: Service) -> MajorVersion | None:
    for operation in list_upgrades(tx, service):
        is_forward = operation.is_active and not operation.rollback_cause
        if operation.upgrade and is_forward and operation.is_irreversible:
            return MajorVersion((operation.upgrade.plan.new_version,))
    return find_data_version(tx, service)
