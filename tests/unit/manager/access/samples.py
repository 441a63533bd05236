"""A policy and a service for the tests of audited writes."""

from __future__ import annotations

from typing import Any

from skep.api.types.auth.access import AccessPolicy, AccessScope, Entitlement, Grant
from skep.api.types.deploys.stacks import NAMESPACE_LABEL

BLOG = AccessScope(Name="blog", Nodes=["node.labels.team == blog"])
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop", Ports=["8000-8099"]), BLOG],
    Grants=[
        Grant(User="unix:ann", Role="admin", Scope="*"),
        Grant(
            User="unix:alice", Role="deployer", Scope="shop", Entitlements=[Entitlement.HOST_PATHS]
        ),
        Grant(User="unix:bob", Role="deployer", Scope="blog"),
    ],
)


def build_service(name: str, **container: Any) -> dict[str, Any]:
    return {
        "Name": name,
        "Labels": {NAMESPACE_LABEL: name.partition("_")[0]},
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1", **container}},
    }
