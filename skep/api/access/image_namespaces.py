"""Image namespaces, which isolate each access scope's image names from other scopes.

A namespaced name is stored as an ordinary reference under a reserved, unresolvable domain:

    web:1 in the namespace "shop"  ->  scope.invalid/shop/docker.io/library/web:1

Administrators and older releases can therefore list, run and remove it like any other name.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection
from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.references import InvalidReference, parse_normalized

CLUSTER_NAMESPACE: Final = "all__scopes"
"""The namespace for users with cluster-wide access."""

_NAMESPACE_DOMAIN: Final = "scope.invalid/"
_MULTI_SCOPE_PREFIX: Final = "scopes__"
_HEX_PREFIX: Final = "hex__"
# Matches a repository path component, except that "__" is reserved for encoded names.
_PLAIN_COMPONENT: Final = re.compile(r"[a-z0-9]+(?:(?:[._]|-+)[a-z0-9]+)*")


def get_namespace(scope_names: Collection[str]) -> str:
    """Return the namespace for a set of scopes; each distinct set has its own namespace."""
    joined = "\0".join(sorted(scope_names))
    if _PLAIN_COMPONENT.fullmatch(joined):
        return joined
    prefix = "scope__" if len(scope_names) == 1 else _MULTI_SCOPE_PREFIX
    return prefix + hashlib.sha256(joined.encode()).hexdigest()[:32]


def is_single_scope(namespace: str) -> bool:
    """Return whether a namespace belongs to a single scope."""
    return namespace != CLUSTER_NAMESPACE and not namespace.startswith(_MULTI_SCOPE_PREFIX)


def add_namespace(namespace: str, name: str) -> str:
    """Return the stored form of a normalized reference. Errors: InvalidArgument (too long)."""
    domain, _, rest = name.partition("/")
    component = domain.replace(":", "_")  # reversible: domains never contain underscores
    if not _PLAIN_COMPONENT.fullmatch(component):
        component = _HEX_PREFIX + domain.encode().hex()
    stored = f"{_NAMESPACE_DOMAIN}{namespace}/{component}/{rest}"
    try:
        parse_normalized(stored)
    except InvalidReference as error:
        raise InvalidArgument(f"the image name {name} is too long for a scope") from error
    return stored


def split_namespace(stored: str) -> tuple[str, str]:
    """Split a stored reference into its namespace ("" if shared) and the plain reference."""
    if not stored.startswith(_NAMESPACE_DOMAIN) or stored.count("/") < 3:
        return "", stored
    _, namespace, component, rest = stored.split("/", 3)
    try:  # an administrator can create arbitrary names, so decoding may fail
        if component.startswith(_HEX_PREFIX):
            domain = bytes.fromhex(component.removeprefix(_HEX_PREFIX)).decode()
        else:
            domain = component.replace("_", ":")
        return namespace, str(parse_normalized(f"{domain}/{rest}"))
    except (ValueError, InvalidReference):
        return "", stored
