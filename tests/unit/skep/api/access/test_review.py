"""The answers of `skep auth can-i`."""

import re
from pathlib import Path

import pytest

from skep.api.access.grants import GrantIndex
from skep.api.access.review import (
    AccessQuery,
    decide,
    list_rights,
    list_verbs,
    parse_access_query,
    resolve_rights,
)
from skep.api.access.roles import KINDS
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, PermissionDenied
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
    decision = decide(build_rights(POLICY, "ann"), parse_access_query(*question))

    assert decision.IsAllowed == (not reason)
    assert reason in decision.Reason


def test_right_that_only_administrators_can_use_is_denied_to_a_scope_admin():
    rights = build_rights(POLICY, "bob", "ops")

    assert not decide(rights, parse_access_query("delete", "node", "blog", [])).IsAllowed


def test_unknown_verb_is_an_error_with_the_choices():
    with pytest.raises(InvalidArgument, match="unknown verb 'get': expected one of list, inspect"):
        parse_access_query("get", "service", "", [])


@pytest.mark.parametrize("right", ["reveal secret", "exec service", "control node", "create stack"])
def test_right_that_no_request_needs_is_an_error_with_the_verbs_of_its_kind(right):
    with pytest.raises(InvalidArgument, match=f"no request needs the right '{right}'.* list, "):
        parse_access_query(*right.split(), "", [])


def test_listed_rights_are_exactly_those_that_are_answered_with_yes():
    rights = build_rights(POLICY, "bob", "ops")
    questions = [AccessQuery(verb, kind, "blog") for kind in KINDS for verb in list_verbs(kind)]

    listed = list_rights(rights)["blog"]

    assert {(verb, kind) for kind, verbs in listed.items() for verb in verbs} == {
        (question.verb, question.kind)
        for question in questions
        if decide(rights, question).IsAllowed
    }


def test_every_right_that_the_source_checks_can_be_asked_for():
    check = re.compile(r'rights\.(?:allows|allows_anywhere|get_stacks|require)\("(\w+)", "(\w+)"')
    root = Path(__file__).parents[5]
    paths = (
        path for part in ("agent", "engine", "manager") for path in (root / part).rglob("*.py")
    )

    checked = {right for path in paths for right in check.findall(path.read_text())}

    assert ("use", "claim") in checked
    assert [(verb, kind) for verb, kind in checked if verb not in list_verbs(kind)] == []


def test_administrator_asks_for_a_user_with_the_stored_groups():
    source = FakeAccessSource(POLICY)
    source.log_in("bob", "ops")

    rights = resolve_rights(source, GrantIndex(POLICY), UNRESTRICTED, "bob", [])

    assert rights.allows("create", "access", "blog")


def test_other_users_cannot_ask_for_somebody_else():
    own = build_rights(POLICY, "ann")

    with pytest.raises(PermissionDenied):
        resolve_rights(FakeAccessSource(POLICY), GrantIndex(POLICY), own, "", ["ops"])
