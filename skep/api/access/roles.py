"""The built-in roles, and the expansion of a role's rules into rights."""

from __future__ import annotations

from itertools import product
from typing import Final, get_args

from skep.api.access.operation import Action, Resource
from skep.api.types.access import AccessRole, RoleRule

Right = tuple[str, str]
"""A verb and a kind of object."""

VERBS: Final[tuple[str, ...]] = get_args(Action)
KINDS: Final[tuple[str, ...]] = get_args(Resource)
ALL: Final = "*"
"""Stands for all verbs, for all kinds, or for the whole cluster as a scope."""
ADMIN: Final = "admin"

_RUNNING = ["stack", "service", "task", "rollout", "container"]
_OWNED = [*_RUNNING, "network", "volume", "config", "claim", "image", "build"]
_VIEW = RoleRule(Verbs=["list", "inspect", "watch"], Kinds=[*_OWNED, "node", "cluster", "system"])
_OPERATE = RoleRule(Verbs=["control", "logs"], Kinds=_RUNNING)
_DEPLOY = RoleRule(Verbs=[ALL], Kinds=[*_OWNED, "secret", "registry"])

BUILT_IN_ROLES: Final = (
    AccessRole(Name="viewer", Rules=[_VIEW]),
    AccessRole(Name="operator", Rules=[_VIEW, _OPERATE]),
    AccessRole(Name="deployer", Rules=[_VIEW, _DEPLOY]),
    AccessRole(Name=ADMIN, Rules=[RoleRule(Verbs=[ALL], Kinds=[ALL])]),
)


def expand_role(role: AccessRole) -> frozenset[Right]:
    """Return a role's rights, including implied rights.

    An update can scale or restart. An exec can read files, and `docker cp` reads a directory's
    status before it copies into it. An image archive contains the environment and history.
    """
    rights = {
        right
        for rule in role.Rules
        for right in product(
            VERBS if ALL in rule.Verbs else rule.Verbs, KINDS if ALL in rule.Kinds else rule.Kinds
        )
    }
    if ("exec", "container") in rights:
        rights.add(("export", "container"))
    if ("export", "image") in rights:
        rights.add(("reveal", "image"))
    return frozenset(rights | {("control", kind) for verb, kind in rights if verb == "update"})
