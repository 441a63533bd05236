"""Decide which objects a stack may refer to, and which names and labels it may use."""

from __future__ import annotations

from typing import Final, Literal

from skep.api.access.scopes import ScopeIndex
from skep.api.errors import PermissionDenied
from skep.api.labels.table.privileges import SOCKETS
from skep.api.labels.table.services import (
    VOLUME_BACKGROUND,
    VOLUME_CLAIM,
    VOLUME_COPY_OF,
    VOLUME_STAGING,
)
from skep.api.types.auth.access import AccessScope

ListedKind = Literal["network", "volume", "secret", "config"]
"""The kinds of objects that a scope can list by name."""

_RESERVED_LABEL_PREFIXES: Final = (
    "com.docker.swarm.",
    "internal.skep.",
    VOLUME_CLAIM.name,
    VOLUME_COPY_OF.name,
    VOLUME_STAGING.name,
    VOLUME_BACKGROUND.name,
    SOCKETS.prefix,
)


def get_listed_names(scope: AccessScope, kind: ListedKind) -> list[str]:
    """Return a scope's allow-list: the names of external objects that the scope may use."""
    names: list[str] = getattr(scope, f"{kind.capitalize()}s")
    return names


def may_reference(scopes: ScopeIndex, stack: str, kind: ListedKind, name: str, owner: str) -> bool:
    """Return whether a stack's scope owns or lists an object; True if the stack has no scope."""
    scope = scopes.by_stack.get(stack)
    return (
        scope is None
        or scopes.by_stack.get(owner) is scope
        or name in get_listed_names(scope, kind)
    )


def check_reference(
    scopes: ScopeIndex, stack: str, kind: ListedKind, name: str, owner: str
) -> None:
    """Reject a reference that a stack's scope does not allow. Errors: PermissionDenied."""
    if not may_reference(scopes, stack, kind, name, owner):
        raise PermissionDenied(
            f"the stack {stack} lacks the right 'use {kind}' on {name}, which its scope neither "
            f"owns nor lists in '{kind}s'"
        )


def check_name_unlisted(scopes: ScopeIndex, kind: ListedKind, name: str) -> None:
    """Reject a new object whose name is on any scope's allow-list. Errors: PermissionDenied."""
    names = (
        listed for scope in scopes.by_name.values() for listed in get_listed_names(scope, kind)
    )
    if name.lower() in map(str.lower, names):  # managers ignore the case of names
        raise PermissionDenied(
            f"a scope lists {name} in '{kind}s', so only an administrator may create it"
        )


def is_reserved_label(key: str) -> bool:
    """Return whether a label on node-local objects is reserved for Skep; other tools trust it."""
    return key.startswith(_RESERVED_LABEL_PREFIXES)
