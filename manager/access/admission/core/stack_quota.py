"""Count the stacks of a scope, and reject a stack beyond its quota.

A stack counts while it has a service or an unfinished deploy. A first deploy has no service until
its images are pulled, and `docker stack deploy` creates no revision. A preview counts until its
removal, since it keeps its copy of the data even if its first deploy fails.
"""

from __future__ import annotations

from manager.access.admission.core.review import Review
from manager.state.core.query import View
from manager.state.core.tables import SERVICES, STACK_REVISIONS
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.scopes import list_scope_objects
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessScope


def list_counted_stacks(state: View | Transaction, scope: AccessScope) -> set[str]:
    """Return the stacks that count against a scope's quota."""
    items: list[Service | StackRevision] = [
        *list_scope_objects(state, SERVICES, scope),
        *list_scope_objects(state, STACK_REVISIONS, scope),
    ]
    return {get_owner(item) for item in items if _is_counted(item)}


def describe_excess_stacks(state: View | Transaction, scope: AccessScope) -> str:
    """Describe a scope's number of stacks if it exceeds the quota; otherwise return ""."""
    limit = None if scope.Quota is None else scope.Quota.Stacks
    if limit is None or (count := len(list_counted_stacks(state, scope))) <= limit:
        return ""
    return f"{count} stack{'s' * (count != 1)}, but its quota allows {limit}"


def check_stack_quotas(review: Review) -> None:
    """Reject a change that adds a stack to a full scope. Errors: PermissionDenied."""
    tx = review.tx
    # Read the services again: they have their owners only now.
    written: list[Service | StackRevision | None] = [
        *map(tx.services.get, review.changes.get(SERVICES.kind, ())),
        *map(tx.stack_revisions.get, review.changes.get(STACK_REVISIONS.kind, ())),
    ]
    for stack in sorted({get_owner(item) for item in written if _is_counted(item)}):
        scope = review.rights.get_scope(stack)
        if scope is None or scope.Quota is None or scope.Quota.Stacks is None:
            continue
        if not _was_counted(review, stack) and (excess := describe_excess_stacks(tx, scope)):
            raise PermissionDenied(
                f"with the stack {stack}, the scope {scope.Name} would have {excess}: remove one "
                "of those that `skep stack ls` shows, or ask an administrator for more"
            )


def _was_counted(review: Review, stack: str) -> bool:
    services = review.tx.services.list_ids(owner=stack)
    revisions = review.tx.stack_revisions.list_ids(stack=stack)
    return any(_is_counted(review.get_old(SERVICES, id_)) for id_ in services) or any(
        _is_counted(review.get_old(STACK_REVISIONS, id_)) for id_ in revisions
    )


def _is_counted(item: Service | StackRevision | None) -> bool:
    if isinstance(item, Service):
        return not item.is_removed
    if item is None:
        return False
    return not item.state.is_final or (item.preview is not None and not item.preview.is_ending)
