"""Who may give a service privileges or a limited socket, and the rights of such a socket."""

from __future__ import annotations

from contextlib import suppress
from itertools import product

import pytest

from skep.api.access.grants import NO_POLICY, GrantIndex
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.privileges import list_label_requirements, list_socket_requirements
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import PermissionDenied
from skep.api.labels.check import LABELS
from skep.api.labels.limited_socket import CONTAINER_ROLE, CONTAINER_SCOPE
from skep.api.labels.table.privileges import (
    HOST_DEVICE_RULES,
    HOST_DEVICES,
    HOST_GPUS,
    HOST_NAMESPACES,
    HOST_PRIVILEGED,
    HOST_SECURITY_OPTIONS,
    PRIVILEGES,
    SOCKET_ROLE,
    SOCKET_SCOPE,
)
from skep.api.types.auth.access import (
    AccessPolicy,
    AccessRole,
    AccessScope,
    Entitlement,
    Grant,
    RoleRule,
)
from tests.fakes.access import build_rights

ROLES = ("viewer", "operator", "deployer", "admin", "auditor")
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop", Stacks=["web", "db"]), AccessScope(Name="blog")],
    Roles=[AccessRole(Name="auditor", Rules=[RoleRule(Verbs=["list"], Kinds=["audit"])])],
    Grants=[
        *(
            Grant(User=f"{role}@{scope}", Role=role, Scope=scope)
            for role, scope in product(ROLES, ("shop", "*"))
        ),
        Grant(User="gpu", Role="deployer", Scope="shop", Entitlements=[Entitlement.DEVICES]),
    ],
)
NEEDS = {
    HOST_PRIVILEGED.name: ("true", "privileged"),
    HOST_DEVICES.name: ("/dev/fuse", "devices"),
    HOST_DEVICE_RULES.name: ("c 1:* r", "devices"),
    HOST_GPUS.name: ("all", "devices"),
    HOST_NAMESPACES.name: ("pid", "host-namespaces"),
    HOST_SECURITY_OPTIONS.name: ("seccomp=unconfined", "security-options"),
}


def require(user: str, labels: dict[str, str]) -> None:
    build_rights(POLICY, user).require_entitlements("web", list_label_requirements(labels))


def list_allowed_sockets(user: str) -> set[tuple[str, str]]:
    allowed = set()
    for role, scope in product((*ROLES, "later"), ("", "shop", "blog", "later", "*")):
        with suppress(PermissionDenied):
            require(user, {SOCKET_ROLE.name: role, SOCKET_SCOPE.name: scope})
            allowed.add((role, scope))
    return allowed


@pytest.mark.parametrize("label", [key for key in LABELS if key.startswith(PRIVILEGES.prefix)])
def test_each_label_needs_its_entitlement(label: str) -> None:
    value, entitlement = NEEDS[label]

    with pytest.raises(PermissionDenied, match=f"'{entitlement}', which the label {label} needs"):
        require("admin@shop", {label: value})


def test_entitlement_allows_its_labels() -> None:
    require("gpu", {HOST_GPUS.name: "all", HOST_DEVICES.name: "/dev/fuse"})


def test_invalid_stored_label_is_for_administrators_only() -> None:
    with pytest.raises(PermissionDenied, match=r"role admin .* invalid label skep.host.gpus needs"):
        require("gpu", {HOST_GPUS.name: "many", HOST_PRIVILEGED.name: "true"})


def test_deployer_cannot_grant_more_than_they_have() -> None:
    expected = set(product(("viewer", "operator", "deployer"), ("", "shop")))

    assert list_allowed_sockets("deployer@shop") == expected


@pytest.mark.parametrize("user", [grant.User for grant in POLICY.Grants])
def test_allowed_socket_never_exceeds_the_rights_of_its_user(user: str) -> None:
    rights = build_rights(POLICY, user)

    for role, scope in list_allowed_sockets(user):
        granted = GrantIndex(POLICY).get_service_rights("service:x", role, scope or "stack:web")
        assert rights.covers(granted), (role, scope)
        assert rights.is_admin or not (
            granted.is_admin or granted.get_permissions("web").entitlements
        )


def test_entering_a_task_needs_the_rights_of_its_socket() -> None:
    requirements = list_socket_requirements({CONTAINER_ROLE: "viewer", CONTAINER_SCOPE: "*"})

    build_rights(POLICY, "viewer@*").require_entitlements("web", requirements)
    with pytest.raises(PermissionDenied, match="in the whole cluster, which the task's limited"):
        build_rights(POLICY, "deployer@shop").require_entitlements("web", requirements)


@pytest.mark.parametrize(
    ("policy", "role", "scope", "expected"),
    [
        (POLICY, "viewer", "stack:web", {"web", "db"}),
        (POLICY, "viewer", "blog", {"blog"}),
        (POLICY, "viewer", "*", UNRESTRICTED),
        (POLICY, "viewer", "stack:outside", set()),
        (POLICY, "viewer", "removed", set()),
        (POLICY, "removed", "*", set()),
        (AccessPolicy(), "viewer", "stack:web", set()),
        (NO_POLICY, "viewer", "stack:web", {"web"}),
        (NO_POLICY, "viewer", "stack:", set()),
        (NO_POLICY, "viewer", "stack:*", {"*"}),
        (NO_POLICY, "viewer", "*", UNRESTRICTED),
    ],
)
def test_socket_sees_the_stacks_of_its_scope(
    policy: AccessPolicy, role: str, scope: str, expected: set[str] | Unrestricted
) -> None:
    rights = GrantIndex(policy).get_service_rights("service:x", role, scope)

    assert rights.get_stacks("list", "service") == expected


def test_service_cannot_pass_for_a_user_in_histories() -> None:
    assert Principal(PrincipalKind.SERVICE, "alice").author == "service:alice"
