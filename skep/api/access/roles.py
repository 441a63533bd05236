"""The built-in roles, and the expansion of a role's rules into rights."""

from __future__ import annotations

from itertools import product
from typing import Final, get_args

from skep.api.access.operation import Action, Resource
from skep.api.types.auth.access import AccessRole, RoleRule

Right = tuple[str, str]
"""A verb and a kind of object."""

VERBS: Final[tuple[str, ...]] = get_args(Action)
KINDS: Final[tuple[str, ...]] = get_args(Resource)
ALL: Final = "*"
"""The wildcard: all verbs, all kinds, or the cluster-wide scope."""
ADMIN: Final = "admin"

_WORKLOAD_KINDS = ["stack", "service", "task", "rollout", "container"]
_OWNED_KINDS = [*_WORKLOAD_KINDS, "network", "volume", "config", "claim", "image", "build"]
_VIEW = RoleRule(
    Verbs=["list", "inspect", "watch"], Kinds=[*_OWNED_KINDS, "node", "cluster", "system"]
)
_OPERATE = RoleRule(Verbs=["control", "logs"], Kinds=_WORKLOAD_KINDS)
_DEPLOY = RoleRule(Verbs=[ALL], Kinds=[*_OWNED_KINDS, "secret", "registry"])

BUILT_IN_ROLES: Final = (
    AccessRole(Name="viewer", Rules=[_VIEW]),
    AccessRole(Name="operator", Rules=[_VIEW, _OPERATE]),
    AccessRole(Name="deployer", Rules=[_VIEW, _DEPLOY]),
    AccessRole(Name=ADMIN, Rules=[RoleRule(Verbs=[ALL], Kinds=[ALL])]),
)


def expand_role(role: AccessRole) -> frozenset[Right]:
    """Return a role's rights, including implied rights.

    `update` implies `control`, since an update can scale or restart. `exec` on containers implies
    `export`, since an exec can read files, and `docker cp` stats a directory before copying into
    it. `export` on images implies `reveal`, since an archive contains the environment and history.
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
