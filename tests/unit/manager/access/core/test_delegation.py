"""Grants by the admins of scopes."""

import pytest

from manager.access.core.changes import list_changes
from manager.access.core.delegation import with_grant, without_grant
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound, PermissionDenied
from skep.api.types.auth.access import AccessRole, RoleRule
from tests.fakes.access import build_rights
from tests.fakes.access_source import build_policy, parse_grant

POLICY = build_policy(
    *("ann admin shop devices", "bob deployer shop host-paths", "bob viewer shop"),
    *("dan deployer shop", "eve granter blog", "eve viewer blog", "fay everything *"),
    Roles=[
        AccessRole(Name="granter", Rules=[RoleRule(Verbs=["create"], Kinds=["access"])]),
        AccessRole(Name="everything", Rules=[RoleRule(Verbs=["*"], Kinds=["*"])]),
    ],
)


def grant(user, text):
    policy = with_grant(
        POLICY, parse_grant(text), build_rights(POLICY, user) if user else UNRESTRICTED
    )
    return list_changes(POLICY, policy)


def revoke(user, text):
    return list_changes(
        POLICY, without_grant(POLICY, parse_grant(text), build_rights(POLICY, user))
    )


def test_admin_of_a_scope_passes_on_a_role_and_an_own_entitlement():
    changes = grant("ann", "@ops deployer shop devices")

    assert changes == ["+ grant of deployer in shop to group ops, with devices"]


def test_second_grant_replaces_the_entitlements():
    assert grant(None, "bob deployer shop") == [
        "~ grant of deployer in shop to user bob, without entitlements"
    ]


@pytest.mark.parametrize(
    ("user", "text", "message"),
    [
        ("dan", "dan viewer shop", "'create access' in the scope shop"),
        ("ann", "ann viewer blog", "'create access' in the scope blog"),
        ("ann", "ann viewer *", "'create access' in the whole cluster"),
        ("ann", "ann admin shop privileged", "entitlement 'privileged'"),
        ("ann", "bob deployer shop", "entitlement 'host-paths'"),
        ("eve", "eve operator blog", "which the role operator includes"),
        ("fay", "fay admin *", "lacks the role admin"),
    ],
)
def test_nobody_grants_more_than_they_have(user, text, message):
    with pytest.raises(PermissionDenied, match=message):
        grant(user, text)


def test_admin_of_a_scope_removes_only_grants_that_they_could_give():
    assert revoke("ann", "bob viewer shop") == ["- grant of viewer in shop to user bob"]
    with pytest.raises(PermissionDenied, match="host-paths"):
        revoke("ann", "bob deployer shop")


def test_removal_of_a_missing_grant_is_an_error():
    with pytest.raises(NotFound, match="no grant of operator in shop to user bob"):
        revoke("ann", "bob operator shop")
