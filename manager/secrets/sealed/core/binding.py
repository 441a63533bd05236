"""Decide in which secret, stack and scope a sealed value opens.

`stack` is always the stack, or the pattern, for which the request was authorized. Its scope comes
from the cluster's state.
"""

from __future__ import annotations

from typing import Final

from manager.state.core.query import View
from manager.state.objects.access import NO_SCOPE
from manager.state.queries.data_owners import find_scope_at, get_scope_id
from manager.state.queries.scopes import get_access_policy
from skep.api.access.grants import NO_POLICY
from skep.api.derived_names import derive_name
from skep.api.errors import InvalidArgument
from skep.api.sealed_values import SealedValue
from skep.api.stack_patterns import WILDCARD, is_stack_pattern, matches_stack

_FIRST_SCOPE: Final = ""
"""Stands for the first scope that names a stack. It gets the stack's past; a pattern does not."""


def identify_secret(stack: str, name: str, key: str) -> str:
    """Return a secret's name in a form that is the same in all stacks of a pattern."""
    full_name = f"{stack}_{key}"
    if name == derive_name(full_name, full_name):
        name = full_name
    prefix = f"{stack}_"
    return f"key:{name.removeprefix(prefix)}" if name.startswith(prefix) else f"name:{name}"


def choose_scope_id(view: View, stack: str) -> str:
    """Return the scope for which a stack's values are sealed. Errors: InvalidArgument."""
    scope_id = get_scope_id(view, stack)
    if scope_id != NO_SCOPE:
        return scope_id
    scopes = (get_access_policy(view) or NO_POLICY).Scopes if is_stack_pattern(stack) else []
    entries = (entry for scope in scopes for entry in scope.stacks)
    if any(entry.startswith(stack.removesuffix(WILDCARD)) for entry in entries):
        raise InvalidArgument(
            f"the stacks {stack} are not all in one scope: give the whole pattern to a scope, or "
            "seal for a narrower one"
        )
    return _FIRST_SCOPE if find_scope_at(view, stack, 0) == NO_SCOPE else NO_SCOPE


def check_stack(value: SealedValue, stack: str) -> None:
    """Reject a value of another stack. Errors: InvalidArgument."""
    if not matches_stack(value.stack, stack):
        raise InvalidArgument(
            f"the line was sealed for the stack {value.stack}, not for {stack}: give each "
            "environment its own file"
        )


def check_scope(view: View, value: SealedValue, stack: str) -> None:
    """Reject a value of another scope than the stack's present one. Errors: InvalidArgument."""
    # A pattern's values open only while all its stacks are in one scope.
    scope_ids = {
        scope_id
        for name in (stack, value.stack)
        for scope_id in (get_scope_id(view, name), value.scope_id or find_scope_at(view, name, 0))
    }
    if len(scope_ids) > 1:
        raise InvalidArgument(
            f"the line was sealed for another scope than {stack} has now: seal a new value, or "
            "ask an administrator for `skep secret reseal --hand-over`"
        )
