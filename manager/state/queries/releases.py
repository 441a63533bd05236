"""Name a service's revision by the stack's revision that deployed it, so users see one number."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Revision, Service
from manager.state.objects.stack import StackRevision, WatchedService
from manager.state.queries.revisions import revisions_of
from manager.state.queries.secret_versions import (
    get_kind_name,
    get_original_name,
    list_stored_versions,
)
from manager.state.queries.stacks import has_stack_default, list_revisions
from skep.api.behavior_changes.v0_5 import STACK_REVISION_NUMBERS
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.deploys.releases import StackRelease, build_release
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


def record_release(tx: Transaction, number: int, written: Iterable[WatchedService]) -> None:
    """Store a stack's revision number in the revisions that this transaction has created."""
    if tx.schema < FIELDS[Revision]["stack_revision"]:
        return
    for service in written:
        for revision in revisions_of(tx, service.id)[-1:]:
            if revision.meta.created_ns == tx.now_ns and not revision.stack_revision:
                tx.revisions.update(replace(revision, stack_revision=number))


def find_release(view: View | Transaction, service: Service, number: int) -> StackRelease | None:
    """Return the deploy of a service's revision; None if another command has made its spec.

    An abort or a retry repeats an earlier spec, and so belongs to the deploy of that spec.
    """
    if not has_stack_default(view, service.spec, STACK_REVISION_NUMBERS):
        return None
    revisions = [r for r in reversed(revisions_of(view, service.id)) if r.number <= number]
    if not revisions or revisions[0].number != number:
        return None
    spec = revisions[0].spec
    origin = next((r for r in revisions if r.stack_revision and has_same_tasks(r.spec, spec)), None)
    if origin is None:
        return None
    for deploy in list_revisions(view, service.spec.Labels[NAMESPACE_LABEL]):
        if deploy.number == origin.stack_revision:
            return build_release(deploy.number, deploy.commit, deploy.message)
    return StackRelease(Number=origin.stack_revision)


def name_revision(view: View | Transaction, service: Service, number: int) -> str:
    """Return the name of a service's revision for a message, as in `revision 7 (3f2a1c9: Fix)`."""
    if release := find_release(view, service, number):
        return f"revision {release.describe()}"
    if has_stack_default(view, service.spec, STACK_REVISION_NUMBERS):
        return _name_rotation(view, service, number) or "an update outside a deploy"
    return f"revision {number}"


def _name_rotation(view: View | Transaction, service: Service, number: int) -> str:
    """Name a revision that changes only versions of secrets and configs; return "" for others."""
    specs = {revision.number: revision.spec for revision in revisions_of(view, service.id)}
    old, new = specs.get(number - 1), specs.get(number)
    if old is None or new is None:
        return ""
    old_ids, new_ids = (list_secret_and_config_ids(spec.TaskTemplate) for spec in (old, new))
    changed = {was: now for was, now in zip(old_ids, new_ids, strict=False) if was != now}
    versions = list_stored_versions(view, changed.values())
    rotated = replace(old, TaskTemplate=replace_version_ids(old.TaskTemplate, changed))
    if not versions or not has_same_tasks(rotated, new):
        return ""
    names = (f"{get_kind_name(version)} {get_original_name(version)}" for version in versions)
    return f"a rotation of {' and '.join(names)}"


def name_deploy(deploy: StackRevision) -> str:
    """Return the name of a stack's revision for a message."""
    if not deploy.defaults.includes(STACK_REVISION_NUMBERS):
        return f"revision {deploy.number}"
    return f"revision {build_release(deploy.number, deploy.commit, deploy.message).describe()}"
