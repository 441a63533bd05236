"""The owner of a new object."""

import pytest

from skep.api.access.ownership import choose_owner
from skep.api.errors import PermissionDenied
from tests.fakes.access import build_rights
from tests.fakes.access_source import build_policy


def choose(name, label="", grants=("ann deployer shop",)):
    return choose_owner(build_rights(build_policy(*grants), "ann"), "secret", name, label)


@pytest.mark.parametrize(
    ("name", "label", "owner"),
    [
        ("password", "api", "api"),
        ("api_password", "", "api"),
        ("API-password", "", "api"),
        ("api_password", "web", "web"),
        ("api2", "", "web"),
        ("blogger", "", "web"),
        ("", "", "web"),
    ],
)
def test_owner_comes_from_the_label_then_the_name_then_the_only_scope(name, label, owner):
    assert choose(name, label) == owner


@pytest.mark.parametrize("name", ["blog", "blog_db", "Blog.db", "web_admin", "web_admin_db"])
@pytest.mark.parametrize("label", ["", "web"])
def test_name_that_another_scope_reserves_is_refused(name, label):
    with pytest.raises(PermissionDenied):
        choose(name, label)


def test_label_of_another_stack_is_refused():
    with pytest.raises(PermissionDenied, match="lacks the right 'create secret' in the stack blog"):
        choose("password", "blog")


def test_user_with_two_scopes_must_name_the_stack():
    grants = ("ann deployer shop", "ann deployer blog")

    with pytest.raises(PermissionDenied, match=r"--label com\.docker\.stack\.namespace=api"):
        choose("", grants=grants)
    assert choose("", "api", grants=grants) == "api"


def test_user_of_the_whole_cluster_creates_objects_without_an_owner():
    assert choose("password", grants=("ann deployer *",)) == ""
