"""Give scopes their identities, and record which scope a stack has left."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.objects.access import NO_SCOPE, AccessSettings, FormerScope
from manager.state.objects.owners import get_owner
from manager.state.queries.data_owners import (
    find_scope_at,
    get_access_settings,
    has_scope_identities,
)
from skep.api.access.grants import NO_POLICY
from skep.api.stack_patterns import StackMap, covers_stack, is_stack_pattern
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.data.volume_operations import VolumeOperationKind


def strip_identities(policy: AccessPolicy) -> AccessPolicy:
    """Return a policy as its author has written it."""
    return replace(policy, Scopes=[replace(s, ID="", InheritedStacks=[]) for s in policy.Scopes])


def store_policy(tx: Transaction, policy: AccessPolicy | None, new_id: Callable[[], str]) -> None:
    """Replace or remove the policy. A stack that changes scopes leaves its history behind."""
    old = get_access_settings(tx)
    new = replace(old, policy=None if policy is None else strip_identities(policy))
    if has_scope_identities(tx):
        new = _add_identities(tx, old, new, new_id)
    if old.id not in tx.access_settings:
        tx.access_settings.create(new)
    elif new != old:
        tx.access_settings.update(new)
    scope_ids = _map_scope_ids(new.policy)
    for former in new.former_scopes[len(old.former_scopes) :]:
        # While no scope is concerned, as without a policy, the stack's backups go on as they are.
        if former.stack in scope_ids or former.scope_id in scope_ids.values():
            _leave_records(tx, former, scope_ids.get(former.stack, NO_SCOPE))


def _add_identities(
    tx: Transaction, old: AccessSettings, new: AccessSettings, new_id: Callable[[], str]
) -> AccessSettings:
    ids = {scope.Name: scope.ID for scope in (old.policy or NO_POLICY).Scopes}
    scopes = [
        replace(scope, ID=ids[scope.Name] if scope.Name in ids else f"{scope.Name}@{new_id()[:12]}")
        for scope in (new.policy or NO_POLICY).Scopes
    ]
    formers = [*old.former_scopes, *_iter_departures(tx, old, AccessPolicy(Scopes=scopes))]
    inherited = {former.stack for former in formers}
    patterns = [former for former in formers if is_stack_pattern(former.stack)]

    def is_inherited(entry: str) -> bool:
        return entry in inherited or any(former.covers(entry) for former in patterns)

    scopes = [replace(s, InheritedStacks=sorted(filter(is_inherited, s.stacks))) for s in scopes]
    policy = None if new.policy is None else replace(new.policy, Scopes=scopes)
    return replace(new, policy=policy, former_scopes=formers)


def _iter_departures(
    tx: Transaction, old: AccessSettings, policy: AccessPolicy
) -> Iterator[FormerScope]:
    """Yield a record for each name or pattern whose stacks change scopes.

    A named stack's first scope gets its past, so that change needs no record. A pattern gets none.
    """
    before, after = _map_scope_ids(old.policy), _map_scope_ids(policy)
    recorded = dict.fromkeys(former.stack for former in old.former_scopes)
    exceptions = (entry for former in old.former_scopes for entry in former.exceptions)
    entries = dict.fromkeys([*recorded, *exceptions, *before, *after])
    for entry in entries:
        scope_id, is_pattern = before.get(entry, NO_SCOPE), is_stack_pattern(entry)
        has_past = is_pattern or entry in before or covers_stack(recorded, entry)
        if has_past and scope_id != after.get(entry, NO_SCOPE):
            others = entries.keys() - {entry} if is_pattern else ()
            yield FormerScope(
                stack=entry,
                scope_id=scope_id,
                until_ns=tx.now_ns,
                until_index=tx.pending_version,
                exceptions=tuple(sorted(e for e in others if covers_stack([entry], e))),
            )


def _map_scope_ids(policy: AccessPolicy | None) -> StackMap[str]:
    return StackMap({e: s.identity for s in (policy or NO_POLICY).Scopes for e in s.stacks})


def _leave_records(tx: Transaction, former: FormerScope, scope_id: str) -> None:
    """Hide a stack's backups and operations from its new scope, unless it has made them."""
    for record in [record for record in tx.volume_backups if former.covers(record.owner)]:
        if record.former_scope_id == scope_id:
            tx.volume_backups.update(replace(record, former_scope_id=""))
        elif record.last_good is None:
            tx.volume_backups.remove(record.id)
        elif not record.former_scope_id:
            maker_id = former.scope_id
            if maker_id == NO_SCOPE:
                maker_id = find_scope_at(tx, record.owner, record.last_good.time_ns)
            tx.volume_backups.update(
                replace(record, former_scope_id=maker_id, schedule="", scheduled_ns=0, failure=None)
            )
    for operation in [o for o in tx.volume_operations if former.covers(get_owner(o))]:
        left = replace(operation, former_scope_id=former.scope_id)
        if not operation.is_active or operation.is_backed_up:
            tx.volume_operations.update(left)
        elif operation.kind in (VolumeOperationKind.BACKUP, VolumeOperationKind.TRIAL):
            # Its snapshots stay with the former scope, so its result must not count for the new.
            notes = [*left.notes, f"the stack {operation.owner} has changed scopes"]
            tx.volume_operations.update(replace(left, is_cancelled=True, notes=notes))
