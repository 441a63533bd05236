"""The parser of a rollout's labels: values, spellings, limits and errors."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.rollouts.core.policy import (
    RolloutPolicy,
    parse_rollout_policy,
    uses_new_syntax,
)
from manager.state.objects.rollout import Step
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.rollouts import ROLLOUTS
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS
from tests.unit.manager.rollouts.core.policies import BASE, parse_policy


def is_new(labels: dict[str, str]) -> bool:
    prefixed = {ROLLOUTS.prefix + key: text for key, text in (BASE | labels).items()}
    return uses_new_syntax(ServiceSpec(Name="web", Labels=prefixed))


def test_steps_are_shares_with_a_time_or_a_gate() -> None:
    steps = parse_policy({"steps": "10:5m, 50:pause"}).steps

    assert steps == (Step(10, 300 * SECOND_NS), Step(50), Step(100))


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({"strategy": "fast"}, "write rolling, canary or blue-green, not 'fast'"),
        ({"strategy": "canary", "steps": "50,10"}, "each share must be larger"),
        ({"strategy": "canary", "steps": "10:soon"}, "'soon' is not a duration"),
        ({"strategy": "canary", "steps": "110"}, "cannot exceed 100"),
        ({"strategy": "canary", "replicas": "0"}, "write match, full or a positive number"),
        ({"steps": "10"}, "it needs skep.rollout.strategy"),
        ({"strategy": "canary", "check.a": "x < 1"}, "it needs skep.rollout.prometheus"),
        (
            {"strategy": "canary", "prometheus": "http://p:9090", "check.a": "sum(x"},
            "label skep.rollout.check.a: unclosed left parenthesis",
        ),
        (
            {"strategy": "canary", "prometheus": "http://p:9090", "check.a": "sum(x)"},
            "expected a comparison",
        ),
        ({"strategy": "canary", "prometheus": "file:///etc"}, "write an address"),
    ],
)
def test_invalid_label_is_rejected_by_name(labels: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidSpec, match=message.replace("(", r"\(")):
        parse_policy(labels, base={})


@pytest.mark.parametrize(
    ("key", "written", "meant"),
    [
        ("strategy", "Canary", "canary"),
        ("strategy", '"canary"', "canary"),
        ("strategy", "BlueGreen", "blue-green"),
        ("strategy", "blue_green", "blue-green"),
        ("steps", "10: 5m, 50 % : Pause,", "10:5m,50:pause"),
        ("steps", "'10:5 min,50:0'", "10:5m,50:0s"),
        ("bake", "0", "0s"),
        ("bake", "1 hour 30 minutes", "1h30m"),
        ("bake", "1.5d", "36h"),
        ("deadline", "99999999999999999999d", "876000h"),
        ("replicas", "Full", "full"),
        ("on-fail", "PAUSE", "pause"),
        ("max-failed-connections", "1 %: 50", "1%:50"),
        ("max-failed-connections", "Off", "off"),
        ("prometheus", '"http://metrics"', "http://metrics"),
        ("check.errors", "'x{a=\"b\"} < 1'", 'x{a="b"} < 1'),
    ],
)
def test_unambiguous_alternative_spelling_is_accepted(key: str, written: str, meant: str) -> None:
    assert parse_policy({key: written}) == parse_policy({key: meant})
    assert (is_new({key: meant}), is_new({key: written})) == (False, True)


@pytest.mark.parametrize("text", ["", "5", "5 months", "-5m", "m", "9" * 400 + "s"], ids=range(6))
def test_unclear_duration_is_refused(text: str) -> None:
    with pytest.raises(InvalidSpec, match="write a duration"):
        parse_policy({"bake": text})


def test_explicit_rolling_strategy_switches_other_labels_off() -> None:
    assert parse_policy({"strategy": "rolling", "steps": "10:5m"}) == RolloutPolicy()


def test_refusal_of_an_address_does_not_repeat_it() -> None:
    with pytest.raises(InvalidSpec, match="write an address") as refusal:
        parse_policy({"webhook": "htp://ci:secret@host"})

    assert "secret" not in refusal.value.message


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({"check.a": 'x{a="' + "b" * 5000 + '"} < 1'}, "the limit is 4096"),
        ({"check.a": "x+" * 300 + "x < 1"}, "at most 50 operators"),
        ({f"check.{number}": "x < 1" for number in range(21)}, "at most 20 checks"),
        ({f"check.{name}": "x" * 3000 + " < 1" for name in "abc"}, "8192 characters together"),
        ({"steps": "10:5m," + " " * 5000 + "100"}, "the limit is 4096"),
    ],
)
def test_limits_refuse_new_labels_but_not_stored_ones(labels: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidSpec, match=message) as refusal:
        parse_policy(labels)

    assert len(refusal.value.message) < 200
    assert parse_policy(labels, is_stored=True).strategy == "canary"


@given(
    st.sampled_from(["steps", "bake", "interval", "replicas", "max-failed-connections"]),
    st.lists(st.sampled_from([*"019:,%. mhd\"'\n", "pause", "min", "9" * 30, "²"]), max_size=12),
    st.integers(1, 300),
)
def test_any_label_is_refused_or_gives_times_that_can_be_stored(
    key: str, tokens: list[str], repeats: int
) -> None:
    with suppress(InvalidSpec):
        policy = parse_policy({key: "".join(tokens) * repeats})
        assert max(policy.bake_ns, *(step.hold_ns or 0 for step in policy.steps)) < 2**62


def test_service_behind_the_gateway_does_not_wait_for_connections() -> None:
    labels = {
        f"{ROLLOUTS.prefix}strategy": "canary",
        f"{ROLLOUTS.prefix}max-failed-connections": "1%:50",
    }

    limits = [
        parse_rollout_policy(ServiceSpec(Name="web", Labels=labels | more)).analysis.connections
        for more in ({}, {"skep.http.port": "80"})
    ]

    assert [(limit.min_connections, limit.is_required) for limit in limits] == [
        (50, True),
        (50, False),
    ]
