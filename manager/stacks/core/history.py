"""The revisions of a stack: look them up, limit their number, and protect their secrets."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from msgspec.structs import replace

from manager.stacks.core.diff import is_same_release
from manager.stacks.core.members import list_services, with_network_names
from manager.state.core.query import View
from manager.state.core.secret_references import secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.upgrades.core.features import STACK_DEFAULTS
from skep.api.types.projects import StackProject
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import NAMESPACE_LABEL, DeployState, StackDefaults, StackSettings

KEPT_REVISIONS: Final = 10
"""A stack keeps this many deployed revisions, and as many others."""


def list_revisions(view: View | Transaction, stack: str) -> list[StackRevision]:
    """Return a stack's revisions, oldest first."""
    return sorted(view.stack_revisions.by(stack=stack), key=lambda revision: revision.number)


def find_latest(view: View | Transaction, stack: str) -> StackRevision | None:
    """Return a stack's newest revision, whatever its result."""
    return next(reversed(list_revisions(view, stack)), None)


def get_defaults(view: View | Transaction, stack: str) -> StackDefaults:
    """Return a stack's defaults; for a stack that does not exist, those that it would get."""
    if latest := find_latest(view, stack):
        return latest.defaults
    is_new = view.schema >= STACK_DEFAULTS.schema and not list_services(view, stack)
    return StackDefaults.V0_4 if is_new else StackDefaults.V0_3


def get_settings(view: View | Transaction, stack: str) -> StackSettings:
    """Return what a client needs in order to read a stack's files."""
    latest = find_latest(view, stack)
    return StackSettings(
        Defaults=get_defaults(view, stack),
        IsNew=latest is None and not list_services(view, stack),
        Project=(latest and latest.project) or StackProject(),
    )


def has_new_defaults(view: View | Transaction, spec: ServiceSpec) -> bool:
    """Return whether a service belongs to a stack with the defaults of 0.4.0."""
    stack = spec.Labels.get(NAMESPACE_LABEL)
    return stack is not None and get_defaults(view, stack) is StackDefaults.V0_4


def find_matching(
    view: View | Transaction, stack: str, present: StackSnapshot
) -> StackRevision | None:
    """Return the revision that was deployed last, unless other commands have since changed it.

    Scaling, rotations and labels do not count as changes.
    """
    deployed = [r for r in list_revisions(view, stack) if r.state is DeployState.DEPLOYED]
    saved = deployed[-1].snapshot.services if deployed else {}
    if not saved or saved.keys() != present.services.keys():
        return None
    is_same = all(is_same_release(saved[name].spec, present.services[name].spec) for name in saved)
    return deployed[-1] if is_same else None


def find_origin(view: View, stack: str, service: Service) -> StackRevision | None:
    """Return the revision that gave a service its present release, if one did."""
    spec, origin = with_network_names(view, service.spec), None
    for revision in reversed(list_revisions(view, stack)):
        saved = revision.snapshot.services.get(spec.Name)
        if saved is not None and is_same_release(saved.spec, spec):
            origin = revision
        elif revision.state is DeployState.DEPLOYED:
            break
    return origin


def add_revision(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Store a revision under its stack's next number."""
    latest = find_latest(tx, revision.stack)
    number = 1 if latest is None else latest.number + 1
    return tx.stack_revisions.create(
        replace(revision, id=f"{revision.stack}.{number}", number=number)
    )


def trim_history(tx: Transaction, stack: str) -> None:
    """Delete the oldest revisions. Failures never displace a revision that a rollback can use."""
    revisions = list_revisions(tx, stack)
    deployed = [revision for revision in revisions if revision.state is DeployState.DEPLOYED]
    others = [revision for revision in revisions if revision.state is not DeployState.DEPLOYED]
    for revision in (*deployed[:-KEPT_REVISIONS], *others[:-KEPT_REVISIONS]):
        tx.stack_revisions.remove(revision.id)


def delete_history_if_empty(tx: Transaction, stack: str) -> None:
    """Delete the revisions of a stack that has no services."""
    revisions = list_revisions(tx, stack)
    if revisions and not list_services(tx, stack):
        for revision in revisions:
            tx.stack_revisions.remove(revision.id)


def list_referring_revisions(view: View | Transaction, content_ids: Collection[str]) -> list[str]:
    """Describe the revisions that need any of these secrets or configs for a rollback."""
    return [
        f"(revision {revision.number} of stack {revision.stack})"
        for revision in view.stack_revisions
        if any(content_id in content_ids for content_id in _iter_needed_ids(revision))
    ]


def _iter_needed_ids(revision: StackRevision) -> Iterator[str]:
    """Yield the stack's own secrets and configs; during a deploy also the external ones."""
    for content in (*revision.snapshot.contents, *revision.baseline.contents):
        yield content.id
    for saved in revision.baseline.services.values():
        yield from secret_and_config_ids(saved.spec.TaskTemplate)
