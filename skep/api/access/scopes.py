"""Find the scope of a stack, and the stack for which a name is reserved."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from skep.api.stack_patterns import MAX_STACK_NAME_LENGTH, StackMap
from skep.api.types.auth.access import AccessScope

_END_OF_PREFIX: Final = re.compile(r"[-_./]|\Z")


def build_implied_scope(stack: str) -> AccessScope:
    """Return the scope of a stack in a cluster without a policy."""
    # The prefix prevents a stack name from being mistaken for the wildcard scope `*`. The scope
    # name also appears in image names.
    return AccessScope(Name=f"stack-{stack}", Stacks=[stack])


class ScopeIndex:
    """The scopes of a policy, by their names and by their stacks."""

    def __init__(self, scopes: Iterable[AccessScope]) -> None:
        self.by_name = {scope.Name: scope for scope in scopes}
        by_entry = {stack: scope for scope in self.by_name.values() for stack in scope.stacks}
        has_patterns = any(scope.has_patterns for scope in self.by_name.values())
        self.by_stack: Mapping[str, AccessScope] = StackMap(by_entry) if has_patterns else by_entry
        self._stacks_in_lower_case = {stack.lower(): stack for stack in by_entry}

    def find_reserving_stack(self, name: str) -> str:
        """Return the stack that an object's name begins with, or "".

        The stack `web` reserves `web`, `web_db` and `web-db-1`, but not `web2`. The longest stack
        wins, so `web_admin_db` belongs to `web_admin` if that stack is in a scope. Case is ignored,
        since object names are case-insensitive.
        """
        name = name.lower()
        ends = [
            match.start() for match in _END_OF_PREFIX.finditer(name[: MAX_STACK_NAME_LENGTH + 1])
        ]
        stacks = (self._stacks_in_lower_case.get(name[:end], name[:end]) for end in reversed(ends))
        return next((stack for stack in stacks if stack in self.by_stack), "")
