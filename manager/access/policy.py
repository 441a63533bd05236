"""Show, apply and remove the access policy, and add or remove individual grants."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from manager.access.admission.core.impact import list_impact
from manager.access.admission.core.quota import compute_scope_usage
from manager.access.admission.core.stack_quota import list_counted_stacks
from manager.access.admission.core.violations import list_violations
from manager.access.core.changes import list_changes
from manager.access.core.delegation import may_manage, with_grant, without_grant
from manager.access.core.findings import describe_unprotected_nodes
from manager.access.core.handovers import iter_handovers, iter_kept_snapshots
from manager.access.core.identities import store_policy, strip_identities
from manager.access.core.patterns import admit_patterns, iter_older_node_warnings
from manager.access.core.validate import check_size, validate_policy
from manager.access.feed import AccessEnv, wait_for_nodes
from manager.access.oidc.core.users import list_orphaned_users, remove_orphaned_users
from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.scopes import get_access_policy
from skep.api.access.grants import NO_POLICY
from skep.api.access.identity import ANONYMOUS_USER
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.behavior_changes.v0_5_data import CONFIRMED_HANDOVERS
from skep.api.errors import NotFound
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessChange, AccessPolicy, Grant, ScopeStatus

_MAX_WARNINGS: Final = 50


class NoAccessPolicy(NotFound):
    """Access control is off."""

    def __init__(self) -> None:
        super().__init__("the swarm has no access policy: set one with `skep access apply FILE`")


def inspect_policy(env: AccessEnv) -> AccessPolicy:
    """Return the policy. Errors: NoAccessPolicy."""
    return _require_policy(env.store.view())


def list_grants(env: AccessEnv, rights: Rights | Unrestricted) -> list[Grant]:
    """Return the grants in the scopes that the user manages. Errors: NoAccessPolicy."""
    return [g for g in inspect_policy(env).Grants if may_manage(rights, "list", g.Scope)]


def list_scopes(env: AccessEnv) -> list[ScopeStatus]:
    """Return the scopes that the user may list, with their quota usage. Errors: NoAccessPolicy."""
    view, rights = env.store.view(), env.rights
    usages = (
        (scope, compute_scope_usage(view, scope))
        for scope in _require_policy(view).Scopes
        if rights is UNRESTRICTED or rights.allows("list", "stack", scope.first_stack)
    )
    return [
        ScopeStatus(
            Name=scope.Name,
            Scope=scope,
            Tasks=usage.tasks,
            NanoCPUs=usage.nano_cpus,
            MemoryBytes=usage.memory_bytes,
            Stacks=len(list_counted_stacks(view, scope)),
        )
        for scope, usage in usages
    ]


async def apply_policy(
    env: AccessEnv, policy: AccessPolicy, *, is_dry_run: bool = False
) -> AccessChange:
    """Replace the policy. Errors: InvalidArgument."""
    await asyncio.to_thread(validate_policy, policy)
    view = await env.store.read_current()
    handovers = await asyncio.to_thread(lambda: [*iter_handovers(view, policy)])
    warnings = [*handovers, *await asyncio.to_thread(_list_warnings, view, policy)]
    if is_dry_run:
        await env.store.dry_run(lambda tx: _store_policy(tx, policy))
        changes = await asyncio.to_thread(list_changes, get_access_policy(view), policy)
        handovers = [] if is_change_disabled(view, CONFIRMED_HANDOVERS) else handovers
        return AccessChange(Changes=changes, Warnings=warnings, Handovers=handovers)
    return await _change_policy(env, lambda _: policy, warnings)


async def remove_policy(env: AccessEnv) -> AccessChange:
    """Turn access control off. Users and credentials remain. Errors: NoAccessPolicy."""

    def change(tx: Transaction) -> None:
        _require_policy(tx)
        store_policy(tx, None, new_object_id)

    warnings = await asyncio.to_thread(list_impact, await env.store.read_current(), NO_POLICY)
    await env.store.update(change)
    warnings = [*_truncate_warnings(warnings), *await wait_for_nodes(env)]
    return AccessChange(Changes=["- access control"], Warnings=warnings)


async def add_grant(env: AccessEnv, grant: Grant, rights: Rights | Unrestricted) -> AccessChange:
    """Add a grant. Errors: NoAccessPolicy, InvalidArgument, PermissionDenied."""

    def edit(tx: Transaction) -> AccessPolicy:
        policy = with_grant(_require_policy(tx), grant, rights)
        check_size(policy)
        return policy

    view = await env.store.read_current()
    return await _change_policy(env, edit, _list_subject_warnings(view, [grant]))


async def remove_grant(env: AccessEnv, grant: Grant, rights: Rights | Unrestricted) -> AccessChange:
    """Remove a grant. Errors: NotFound, PermissionDenied."""
    return await _change_policy(
        env, lambda tx: without_grant(_require_policy(tx), grant, rights), []
    )


async def _change_policy(
    env: AccessEnv, edit: Callable[[Transaction], AccessPolicy], warnings: list[str]
) -> AccessChange:
    def change(tx: Transaction) -> tuple[AccessPolicy | None, AccessPolicy]:
        previous, policy = get_access_policy(tx), edit(tx)
        _store_policy(tx, policy)
        return previous, policy

    changes = await asyncio.to_thread(list_changes, *await env.store.update(change))
    return AccessChange(Changes=changes, Warnings=[*warnings, *await wait_for_nodes(env)])


def _require_policy(state: View | Transaction) -> AccessPolicy:
    if (policy := get_access_policy(state)) is None:
        raise NoAccessPolicy
    return strip_identities(policy)


def _store_policy(tx: Transaction, policy: AccessPolicy) -> None:
    previous = get_access_policy(tx)
    admit_patterns(tx, policy)
    store_policy(tx, policy, new_object_id)
    if previous is None or previous.Providers != policy.Providers:
        remove_orphaned_users(tx, policy)


def _list_warnings(view: View, policy: AccessPolicy) -> list[str]:
    warnings = [
        *filter(None, [describe_unprotected_nodes(view)]),
        *_list_subject_warnings(view, policy.Grants),
        *iter_older_node_warnings(view, policy),
        *iter_kept_snapshots(view, policy),
        *list_violations(view, policy),
        *list_impact(view, policy),
    ]
    if orphans := join_names([user.Name for user in list_orphaned_users(view, policy)]):
        warnings.insert(
            0, f"the policy removes users whose provider or rule is no longer in it: {orphans}"
        )
    return _truncate_warnings(warnings)


def _truncate_warnings(warnings: list[str]) -> list[str]:
    if (others := len(warnings) - _MAX_WARNINGS) > 0:
        return [*warnings[:_MAX_WARNINGS], f"there are {others} more warnings"]
    return warnings


def _list_subject_warnings(view: View, grants: list[Grant]) -> list[str]:
    users = {grant.User for grant in grants if grant.User and ":" not in grant.User}
    existing = {stored.user.Name for stored in view.users.scan()}
    warnings = []
    if ANONYMOUS_USER in users:
        warnings.append("anonymous is everybody who reaches a TCP port that needs no certificate")
    if missing := users - existing - {ANONYMOUS_USER}:
        names = join_names(list(missing))
        warnings.append(f"grants name users who do not exist yet: {names}; see `skep user create`")
    return warnings
