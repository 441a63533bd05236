"""Build access policies for the owners of snapshots."""

from __future__ import annotations

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant


def build_policy(**stacks):
    """Return a policy in which each scope has a deployer of its own name."""
    return AccessPolicy(
        Scopes=[AccessScope(Name=name, Stacks=text.split()) for name, text in stacks.items()],
        Grants=[Grant(User=name, Role="deployer", Scope=name) for name in stacks],
    )
