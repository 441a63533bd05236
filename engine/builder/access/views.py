"""Derive the environment in which a restricted user's builds run."""

from __future__ import annotations

from dataclasses import replace

from engine.access.containers import ContainerGuard
from engine.builder.access.limits import BuildAccess
from engine.builder.env import BuildEnv
from engine.images.access.views import get_default_namespace, list_scopes, restrict_to_scopes
from skep.api.access.operation import Action
from skep.api.access.rights import MissingRight, Rights
from skep.api.access.unrestricted import UNRESTRICTED


def restrict_builds(env: BuildEnv, rights: Rights, verb: Action) -> BuildEnv:
    """Return the environment for an operation on builds. Errors: MissingRight.

    All of a user's operations share one cache and history, selected by the scopes (groups of
    stacks) where the user may build. If there are none, the scopes with `inspect` rights are used.
    """
    verbs: tuple[Action, ...] = ("create", "inspect", verb)
    candidates = [list_scopes(rights, candidate, "build") for candidate in verbs]
    scope_names = next((names for names in candidates if names != frozenset()), frozenset[str]())
    stacks = (
        [""]
        if scope_names is UNRESTRICTED
        else [rights.scopes.by_name[name].first_stack for name in sorted(scope_names)]
    )
    if not stacks:
        raise MissingRight(rights.user, verb, "build", "in any scope")
    for stack in stacks:
        rights.require(verb, "build", stack)
    assert env.partitions is not None
    return replace(
        env.partitions.ensure(get_default_namespace(scope_names)),
        images=restrict_to_scopes(env.images, rights, scope_names),
        access=BuildAccess(ContainerGuard(env.containers, rights), stacks),
    )
