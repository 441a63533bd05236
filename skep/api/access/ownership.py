"""Choose the stack that owns a new object."""

from __future__ import annotations

from skep.api.access.operation import Resource
from skep.api.access.rights import MissingRight, Rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import PermissionDenied
from skep.api.stack_patterns import is_stack_pattern
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


def choose_owner(rights: Rights, kind: Resource, name: str, labelled_stack: str) -> str:
    """Return the owner of a new object, after checking that the user may create it there.

    The owner is the stack in the object's label, else the stack that its name begins with, else the
    first stack of the user's only scope. With a cluster-wide grant, the owner may be "".
    Errors:  PermissionDenied.
    """
    stack = (
        labelled_stack
        or rights.scopes.find_reserving_stack(name)
        or _find_default_stack(rights, kind)
    )
    rights.require("create", kind, stack)
    if is_stack_pattern(stack) and (scope := rights.get_scope(stack)) and scope.has_patterns:
        raise PermissionDenied(f"{stack} is a pattern: give the {kind} one of its stacks")
    check_name(rights, kind, name, stack)
    return stack


def check_name(rights: Rights, kind: Resource, name: str, stack: str) -> None:
    """Refuse a name that another scope has reserved. Errors: PermissionDenied."""
    reserving_stack = rights.scopes.find_reserving_stack(name)
    if reserving_stack and rights.get_scope(reserving_stack) is not rights.get_scope(stack):
        raise PermissionDenied(
            f"the {kind} name {name} is reserved for the stack "
            f"{reserving_stack}, which is in another scope"
        )


def _find_default_stack(rights: Rights, kind: Resource) -> str:
    stacks = rights.get_stacks("create", kind)
    if stacks is UNRESTRICTED:
        return ""
    if not stacks:
        raise MissingRight(rights.user, "create", kind, "in any scope")
    scope = rights.scopes.by_stack[min(stacks)]
    if len(scope.stacks) < len(stacks):
        example = scope.first_stack if is_stack_pattern(min(stacks)) else min(stacks)
        raise PermissionDenied(
            f"{rights.user} has several scopes, so the {kind} must name its "
            f"stack: begin its name with the stack's, as in {example}_NAME, or add "
            f"--label {NAMESPACE_LABEL}={example}"
        )
    return scope.first_stack
