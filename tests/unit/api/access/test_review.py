"""The answers of `skep auth can-i`."""

import pytest

from api.access.grants import GrantIndex
from api.access.review import choose_rights, decide, parse_question
from api.errors import InvalidArgument, PermissionDenied
from tests.fakes.access import build_rights
from tests.fakes.access_source import FakeAccessSource, build_policy

POLICY = build_policy("ann deployer shop devices", "ann viewer blog", "@ops admin blog")


@pytest.mark.parametrize(
    ("question", "reason"),
    [
        (("exec", "containers", "", []), ""),
        (("exec", "container", "blog", []), "lacks the right 'exec container' in the stack blog"),
        (("list", "service", "", ["devices"]), ""),
        (("list", "service", "blog", ["devices"]), "lacks the entitlement 'devices'"),
        (("list", "node", "elsewhere", []), ""),
        (("create", "access", "", []), "lacks the right 'create access' in any scope"),
        (("update", "node", "", []), "lacks the role admin in the whole cluster"),
    ],
)
def test_decision_names_what_is_missing(question, reason):
    decision = decide(build_rights(POLICY, "ann"), parse_question(*question))

    assert decision.IsAllowed == (not reason)
    assert reason in decision.Reason


def test_right_that_only_administrators_can_use_is_denied_to_a_scope_admin():
    rights = build_rights(POLICY, "bob", "ops")

    assert not decide(rights, parse_question("delete", "node", "blog", [])).IsAllowed


def test_unknown_verb_is_an_error_with_the_choices():
    with pytest.raises(InvalidArgument, match="unknown verb 'get': expected one of list, inspect"):
        parse_question("get", "service", "", [])


def test_administrator_asks_for_a_user_with_the_stored_groups():
    source = FakeAccessSource(POLICY)
    source.log_in("bob", "ops")

    rights = choose_rights(source, GrantIndex(POLICY), None, "bob", [])

    assert rights.allows("create", "access", "blog")


def test_other_users_cannot_ask_for_somebody_else():
    own = build_rights(POLICY, "ann")

    with pytest.raises(PermissionDenied):
        choose_rights(FakeAccessSource(POLICY), GrantIndex(POLICY), own, "", ["ops"])
