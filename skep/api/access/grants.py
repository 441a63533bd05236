"""Index a policy's grants, so that the cost of a request is independent of the policy's size."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from skep.api.access.principal import STACK_SCOPE_PREFIX
from skep.api.access.rights import NO_PERMISSIONS, Permissions, Rights
from skep.api.access.roles import ADMIN, ALL, BUILT_IN_ROLES, expand_role
from skep.api.access.scopes import ScopeIndex, build_implied_scope
from skep.api.types.auth.access import AccessPolicy, Entitlement, Grant

NO_POLICY: Final = AccessPolicy()
"""Stands in for the policy of a cluster that has none."""

_CACHE_SIZE: Final = 4096


class GrantIndex:
    """Computes the rights of users under one policy, and caches them."""

    def __init__(self, policy: AccessPolicy) -> None:
        self.policy = policy
        self.scopes = ScopeIndex(policy.Scopes)
        self._roles = {role.Name: expand_role(role) for role in (*policy.Roles, *BUILT_IN_ROLES)}
        self._by_user: defaultdict[str, list[Grant]] = defaultdict(list)
        self._by_group: defaultdict[str, list[Grant]] = defaultdict(list)
        for grant in policy.Grants:
            (self._by_user[grant.User] if grant.User else self._by_group[grant.Group]).append(grant)
        self.get_rights = lru_cache(_CACHE_SIZE)(self._compute_rights)
        self.get_service_rights = lru_cache(_CACHE_SIZE)(self._compute_service_rights)

    def list_grants(self, user: str, groups: Iterable[str]) -> list[Grant]:
        """Return the grants of a user and of the user's groups."""
        group_grants = (grant for group in groups for grant in self._by_group.get(group, ()))
        return [*self._by_user.get(user, ()), *group_grants]

    def merge_grants(self, user: str, grants: Iterable[Grant]) -> Rights:
        """Combine grants into a user's rights, ignoring unknown roles and scopes."""
        by_scope: dict[str, Permissions] = {}
        is_admin = False
        for grant in grants:
            if grant.Role not in self._roles or not (
                grant.Scope == ALL or grant.Scope in self.scopes.by_name
            ):
                continue
            is_cluster_admin = (grant.Role, grant.Scope) == (ADMIN, ALL)
            is_admin |= is_cluster_admin
            entitlements = frozenset(Entitlement if is_cluster_admin else grant.Entitlements)
            permissions = Permissions(self._roles[grant.Role], entitlements)
            existing = by_scope.get(grant.Scope)
            by_scope[grant.Scope] = permissions if existing is None else existing | permissions
        cluster = by_scope.pop(ALL, NO_PERMISSIONS)
        return Rights(user, self.scopes, cluster, by_scope, roles=self._roles, is_admin=is_admin)

    def _compute_rights(self, user: str, groups: tuple[str, ...]) -> Rights:
        return self.merge_grants(user, self.list_grants(user, groups))

    def _compute_service_rights(self, user: str, role: str, scope: str) -> Rights:
        """Return the rights of a task's API socket. Without a policy, each stack is a scope."""
        stack = scope.removeprefix(STACK_SCOPE_PREFIX)
        if stack in ("", scope):
            return self.merge_grants(user, [Grant(Role=role, Scope=scope)])
        index = self
        if self.policy is NO_POLICY:
            index = GrantIndex(AccessPolicy(Scopes=[build_implied_scope(stack)]))
        stack_scope = index.scopes.by_stack.get(stack)
        return index.merge_grants(
            user, [Grant(Role=role, Scope=stack_scope.Name)] if stack_scope else []
        )
