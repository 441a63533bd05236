"""The labels that choose requests for a rollout's new side, and when they are in effect."""

import pytest
from msgspec.structs import replace

from manager.rollouts.core.traffic import build_split
from manager.state.objects.rollout import Analysis, Rollout, RolloutState, Step
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import LABELS
from skep.api.labels.table.rollout_requests import ROLLOUT_COOKIE, ROLLOUT_HEADER, ROLLOUT_STICKY
from skep.api.types.networking.gateway import RequestField

HEADER, COOKIE, STICKY = ROLLOUT_HEADER.name, ROLLOUT_COOKIE.name, ROLLOUT_STICKY.name
ROLLOUT = Rollout(id="web", canary=2, steps=[Step(0), Step(100)], state=RolloutState.HOLDING)
BY_HEADER = {HEADER: "X-Canary"}


@pytest.mark.parametrize(
    ("label", "text", "expected"),
    [
        (HEADER, "X-Canary", RequestField(name="X-Canary")),
        (HEADER, '"X-Canary: a; b"', RequestField(name="X-Canary", value="a; b")),
        (HEADER, "x-team=%[src]", RequestField(name="x-team", value="%[src]")),
        (COOKIE, "beta=1", RequestField(name="beta", value="1", is_cookie=True)),
    ],
)
def test_match_is_a_name_with_an_optional_value(label, text, expected):
    assert build_split(ROLLOUT, {label: text}, []).matches == (expected,)


@pytest.mark.parametrize(
    ("text", "expected", "sets_cookie"),
    [
        ("True", RequestField(name="skep-rollout", is_cookie=True), True),
        ("cookie:session", RequestField(name="session", is_cookie=True), False),
        ("Header: X-User", RequestField(name="X-User"), False),
        ("off", None, False),
    ],
)
def test_sticky_sessions_use_a_cookie_or_header(text, expected, sets_cookie):
    split = build_split(ROLLOUT, {STICKY: text}, [])

    assert (split.sticky, split.sets_sticky_cookie) == (expected, sets_cookie)


@pytest.mark.parametrize(
    ("label", "text"),
    [(HEADER, "a: b\nc"), (HEADER, ""), (HEADER, "a b"), (COOKIE, "a=b;c"), (STICKY, "address")],
)
def test_invalid_label_is_refused_by_name(label, text):
    with pytest.raises(InvalidSpec, match=f"label {label}: "):
        LABELS[label].parse_text(text)


def test_header_routes_to_the_new_side_at_share_zero():
    assert build_split(ROLLOUT, BY_HEADER, ["task"]).matches == (RequestField(name="X-Canary"),)


@pytest.mark.parametrize(
    "changes",
    [
        {"state": RolloutState.PAUSED, "pauses_on_failure": True, "reason": "web.1 failed"},
        {"analysis": Analysis(smoke="test")},
    ],
)
def test_header_does_not_route_to_a_failed_or_untested_version(changes):
    assert build_split(replace(ROLLOUT, **changes), BY_HEADER, ["task"]).matches == ()


def test_users_keep_their_side_within_a_rollout_but_not_in_the_next():
    first, later, other = (
        build_split(replace(ROLLOUT, **changes), {}, []).salt
        for changes in ({}, {"share": 50}, {"canary": 3})
    )

    assert first == later != other
