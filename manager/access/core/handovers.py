"""Describe the data that changes hands with a new access policy, and the data that does not."""

from __future__ import annotations

from collections.abc import Iterator

from manager.state.core.query import View
from manager.state.queries.data_owners import get_access_settings, has_scope_identities
from manager.state.queries.scopes import find_stack_scope
from skep.api.access.grants import NO_POLICY
from skep.api.types.auth.access import AccessPolicy, AccessScope, get_scope_name


def iter_handovers(view: View, policy: AccessPolicy) -> Iterator[str]:
    """Yield a line for the volumes, the snapshots and the images that each scope gets."""
    for stack, scope in _iter_arrivals(view, policy):
        old = find_stack_scope(view, stack)
        origin = f"the stack {stack}" + (f" from the scope {old.Name}" if old else "")
        volumes = {copy.name for copy in view.node_volumes.by(owner=stack)}
        volumes |= {name for claim in view.claims.by(owner=stack) for name in claim.volumes}
        if names := ", ".join(sorted(name for name in volumes if not name.startswith("/"))):
            yield f"the scope {scope.Name} gets {origin}, with the volumes {names}"
        if (names := _join_backed_up(view, stack)) and not _keeps_snapshots(view, stack):
            yield f"the scope {scope.Name} gets {origin}, with the snapshots of {names}"
    settings = get_access_settings(view)
    removed = {get_scope_name(former.scope_id) for former in settings.former_scopes}
    removed -= {scope.Name for scope in (settings.policy or NO_POLICY).Scopes}
    for name in sorted(removed.intersection(scope.Name for scope in policy.Scopes)):
        yield f"the scope {name} gets any images and build cache of the removed scope of that name"


def iter_kept_snapshots(view: View, policy: AccessPolicy) -> Iterator[str]:
    """Yield a warning for each stack whose snapshots its new scope cannot restore."""
    for stack, scope in _iter_arrivals(view, policy):
        if (names := _join_backed_up(view, stack)) and _keeps_snapshots(view, stack):
            yield (
                f"the scope {scope.Name} does not get the snapshots of {names}: back up again, or "
                f"run `skep volume hand-over --stack {stack} --to {scope.Name}`"
            )


def _iter_arrivals(view: View, policy: AccessPolicy) -> Iterator[tuple[str, AccessScope]]:
    for scope in policy.Scopes:
        for stack in scope.stacks:
            if (old := find_stack_scope(view, stack)) is None or old.Name != scope.Name:
                yield stack, scope


def _keeps_snapshots(view: View, stack: str) -> bool:
    """Return whether a stack has or had a scope, which keeps its snapshots."""
    had_scope = any(former.covers(stack) for former in get_access_settings(view).former_scopes)
    return has_scope_identities(view) and (had_scope or find_stack_scope(view, stack) is not None)


def _join_backed_up(view: View, stack: str) -> str:
    return ", ".join(sorted(r.volume for r in view.volume_backups.by(owner=stack) if r.last_good))
