"""The node's cached index of access scopes: the isolated groups of stacks in the access policy."""

from __future__ import annotations

import asyncio
from typing import Protocol

from skep.api.access.scopes import ScopeIndex
from skep.api.types.auth.access import AccessPolicy, AccessScope


class PolicySource(Protocol):
    """The node's copy of the policy; the agent implements it."""

    def get_policy(self) -> AccessPolicy | None:
        """Return the policy, or None. The same object is returned until the policy changes."""

    def may_run(self, scope: str) -> bool:
        """Return whether a scope may have containers and builds on this node."""

    async def wait_until_current(self) -> None:
        """Wait for a policy that the leader has announced. Errors: Unavailable."""


class NodeScopes:
    """Indexes the policy's scopes, for checks that run outside a user's request."""

    def __init__(self) -> None:
        self._source: PolicySource | None = None
        self._cached: tuple[AccessPolicy, ScopeIndex] | None = None
        self.is_loaded = asyncio.Event()

    def set_source(self, source: PolicySource) -> None:
        """Set the policy source once it is loaded.

        The engine starts without a source, because the policy is stored in the engine's database.
        """
        self._source = source
        self.is_loaded.set()

    async def wait_until_current(self) -> None:
        """Wait until the node knows the scopes of the leader's tasks and images.

        They can arrive before the policy, and a stack without a known scope is unrestricted.
        Errors:  Unavailable.
        """
        if self._source is not None:
            await self._source.wait_until_current()

    def get_policy(self) -> AccessPolicy | None:
        """Return the current policy, or None."""
        return None if self._source is None else self._source.get_policy()

    def get_index(self) -> ScopeIndex | None:
        """Return the index of the current scopes, or None if there is no access policy."""
        policy = self.get_policy()
        if policy is None:
            return None
        if self._cached is None or self._cached[0] is not policy:
            self._cached = policy, ScopeIndex(policy.Scopes)
        return self._cached[1]

    def find_stack_scope(self, stack: str) -> AccessScope | None:
        """Return the scope of a stack; None if it has none."""
        index = self.get_index()
        return None if index is None else index.by_stack.get(stack)

    def may_run(self, scope: str) -> bool:
        """Return whether a scope's `Nodes` and `Managers` allow this node."""
        return self._source is None or self._source.may_run(scope)
