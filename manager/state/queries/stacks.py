"""Look up a stack's services, revisions and defaults.

A stack's *defaults* are the compatibility level at which it was created, unless a deploy sets them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.compatibility import get_level, is_change_disabled
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.errors import NotFound
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState, StackDefaults
from skep.api.types.services import ServiceSpec


def list_services(view: View | Transaction, stack: str) -> list[Service]:
    """Return a stack's services, sorted by name."""
    services = view.services.by(label=f"{NAMESPACE_LABEL}={stack}")
    return sorted((s for s in services if not s.is_removed), key=lambda s: s.spec.Name)


def list_revisions(view: View | Transaction, stack: str) -> list[StackRevision]:
    """Return a stack's revisions, oldest first."""
    return sorted(view.stack_revisions.by(stack=stack), key=lambda revision: revision.number)


def find_latest(view: View | Transaction, stack: str) -> StackRevision | None:
    """Return a stack's newest revision, whether or not its deploy succeeded."""
    return next(reversed(list_revisions(view, stack)), None)


def list_deployed(view: View | Transaction, stack: str) -> list[StackRevision]:
    """Return a stack's revisions whose deploys have succeeded, oldest first."""
    return [r for r in list_revisions(view, stack) if r.state is DeployState.DEPLOYED]


def find_deployed(view: View | Transaction, stack: str) -> StackRevision | None:
    """Return the last revision of a stack whose deploy has succeeded."""
    return next(reversed(list_deployed(view, stack)), None)


def get_defaults(view: View | Transaction, stack: str) -> StackDefaults:
    """Return a stack's defaults, or the defaults for a new stack if it does not exist."""
    if latest := find_latest(view, stack):
        return latest.defaults
    if list_services(view, stack):  # `docker stack deploy` has created it
        return StackDefaults.V0_3
    return StackDefaults.from_level(get_level(view))


def has_stack_default(view: View | Transaction, spec: ServiceSpec, change: BehaviorChange) -> bool:
    """Return whether a service belongs to a stack whose defaults include a change."""
    stack = spec.Labels.get(NAMESPACE_LABEL)
    return stack is not None and get_defaults(view, stack).includes(change)


def keeps_old_behavior(view: View | Transaction, spec: ServiceSpec, change: BehaviorChange) -> bool:
    """Return whether neither the level nor newer defaults of a service's stack include a change."""
    return is_change_disabled(view, change) and not has_stack_default(view, spec, change)


def delete_history_if_empty(tx: Transaction, stack: str) -> None:
    """Delete the revisions of a stack that has no services. A preview keeps one, to expire."""
    revisions = list_revisions(tx, stack)
    if not revisions or list_services(tx, stack):
        return
    if revisions[-1].preview is not None:
        clear_history(tx, stack, "the stack's services were removed")
        return
    for revision in revisions:
        tx.stack_revisions.remove(revision.id)


def clear_history(tx: Transaction, stack: str, reason: str) -> StackRevision:
    """Reduce a preview's history to one ended revision that refers to nothing, and return that."""
    *earlier, latest = list_revisions(tx, stack)
    for revision in earlier:
        tx.stack_revisions.remove(revision.id)
    if latest.state.is_final and latest.state is not DeployState.DEPLOYED:
        return latest
    cleared = StackRevision(
        id=latest.id,
        meta=latest.meta,
        stack=stack,
        number=latest.number,
        author=latest.author,
        summary=latest.summary,
        state=DeployState.SUPERSEDED,
        reason=reason,
        progress_ns=tx.now_ns,
        defaults=latest.defaults,
        project=latest.project,
        environment=latest.environment,
        preview=latest.preview,
    )
    return tx.stack_revisions.update(cleared)


def list_referring_revisions(view: View | Transaction, ids: Collection[str]) -> list[str]:
    """Describe the revisions that need any of these secrets or configs for a rollback."""
    return [
        f"(revision {revision.number} of stack {revision.stack})"
        for revision in view.stack_revisions
        if any(id_ in ids for id_ in _iter_needed_ids(revision))
    ]


def _iter_needed_ids(revision: StackRevision) -> Iterator[str]:
    """Yield the ids of the stack's secrets and configs, including external ones during a deploy."""
    for version in (*revision.snapshot.contents, *revision.baseline.contents):
        yield version.id
    for saved in revision.baseline.services.values():
        yield from list_secret_and_config_ids(saved.spec.TaskTemplate)


class NoSuchStack(NotFound):
    """No service and no revision belongs to a stack of this name."""

    def __init__(self, stack: str) -> None:
        super().__init__(f"stack {stack} not found")
