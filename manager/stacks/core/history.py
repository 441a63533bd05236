"""The revisions of a stack: find the deployed one, add a new one, and limit their number."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.members import with_network_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.stacks import find_latest, get_defaults, list_revisions, list_services
from skep.api.types.stacks import DeployState, StackProject, StackSettings

KEPT_REVISIONS: Final = 10
"""A stack keeps this many deployed revisions, and as many others."""


def get_settings(view: View | Transaction, stack: str) -> StackSettings:
    """Return the settings that a client needs to read a stack's files."""
    latest = find_latest(view, stack)
    return StackSettings(
        Defaults=get_defaults(view, stack),
        IsNew=latest is None and not list_services(view, stack),
        Project=(latest and latest.project) or StackProject(),
    )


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
