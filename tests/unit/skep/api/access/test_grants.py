"""The rights that grants give."""

import pytest

from skep.api.access.grants import GrantIndex
from skep.api.access.review import list_rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.auth.access import AccessRole, Entitlement, RoleRule
from tests.fakes.access_source import build_policy


def rights_of(*grants, groups=(), **fields):
    return GrantIndex(build_policy(*grants, **fields)).get_rights("ann", groups)


@pytest.mark.parametrize("stack", ["web2", "web_admin", "Web", "we", "shop", "blog", ""])
def test_grant_reaches_only_the_exact_stacks_of_its_scope(stack):
    rights = rights_of("ann deployer shop")

    assert rights.allows("update", "service", "web")
    assert not rights.allows("inspect", "service", stack)


def test_grants_to_the_user_and_its_groups_add_up():
    rights = rights_of(
        "ann viewer *", "@ops operator blog", "@dev deployer shop", "bob admin *", groups=("ops",)
    )

    assert rights.get_stacks("list", "service") is UNRESTRICTED
    assert rights.get_stacks("logs", "service") == {"blog"}
    assert rights.get_stacks("create", "service") == set()


def test_user_does_not_get_the_grants_of_a_group_with_the_same_name():
    assert list_rights(rights_of("@ann admin *")) == {}


def test_entitlement_holds_only_in_its_scope():
    rights = rights_of("ann deployer shop devices", "ann deployer blog")

    assert rights.is_entitled(Entitlement.DEVICES, "api")
    assert not rights.is_entitled(Entitlement.DEVICES, "blog")


def test_admin_of_a_scope_has_no_entitlements_and_is_no_administrator():
    rights = rights_of("ann admin shop")

    assert not rights.is_admin
    assert rights.get_permissions("web").entitlements == set()


def test_role_with_all_rights_is_not_the_administrator():
    everything = AccessRole(Name="all", Rules=[RoleRule(Verbs=["*"], Kinds=["*"])])

    assert not rights_of("ann all *", Roles=[everything]).is_admin


@pytest.mark.parametrize("grant", ["ann owner shop", "ann admin gone"])
def test_grant_of_an_unknown_role_or_scope_gives_nothing(grant):
    assert list_rights(rights_of(grant)) == {}


def test_update_includes_control():
    editor = AccessRole(Name="editor", Rules=[RoleRule(Verbs=["update"], Kinds=["service"])])

    rights = rights_of("ann editor blog", Roles=[editor])

    assert rights.get_permissions("blog").rights == {("update", "service"), ("control", "service")}
