"""Labels with Skep's prefix are accepted, rejected, or named in a warning."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.check import MistypedLabel, check_labels, check_service, normalize_labels
from skep.api.labels.registry import LABELS
from skep.api.labels.row import LabelScope
from skep.api.types.services import GlobalService, ServiceMode, ServiceSpec
from skep.api.types.swarm import SwarmSpec
from tests.support.allocations import allocates_at_most


@pytest.mark.parametrize(
    ("key", "value", "scope", "advice"),
    [
        ("skep.rollouts.strategy", "canary", LabelScope.SERVICE, "write skep.rollout.strategy"),
        ("skep.Rollout.strategy", "canary", LabelScope.SERVICE, "write skep.rollout.strategy"),
        ("SKEP_ROLLOUT_STRATEGY", "canary", LabelScope.SERVICE, "write skep.rollout.strategy"),
        (" skep.schedule", "@daily", LabelScope.SERVICE, "write skep.schedule"),
        ("skep.rollout.step", "1", LabelScope.SERVICE, "write skep.rollout.steps"),
        ("skep.shedule", "@daily", LabelScope.SERVICE, "write skep.schedule"),
        ("skep.depends-on", "db", LabelScope.SERVICE, "write skep.depends_on"),
        ("skep.dependsOn", "db", LabelScope.SERVICE, "write skep.depends_on"),
        ("skep.ingress.health_port", "80", LabelScope.SERVICE, "write skep.ingress.health-port"),
        ("skep.rollout.checks.errors", "x", LabelScope.SERVICE, "write skep.rollout.check.NAME"),
        ("skep.rollout.colour", "x", LabelScope.SERVICE, "skep.rollout.bake, "),
        ("skep.schedule.tz", "UTC", LabelScope.SERVICE, "skep.schedule"),
        ("skep.secrets.evn.A", "db", LabelScope.SERVICE, "skep.secrets.env.NAME"),
        ("skep.rebalance", "yes-please", LabelScope.SERVICE, "auto or off"),
        ("skep.rebalance", "daily", LabelScope.SWARM, "auto or off"),
        ("skep.rotate", "always", LabelScope.SECRET, "auto or off"),
        ("skep.rotation", "auto", LabelScope.SECRET, "did you mean skep.rotate"),
        ("skep.rotate", "auto", LabelScope.SERVICE, "only on a secret or config"),
        ("skep.rollout.strategy", "canary", LabelScope.CONTAINER, "deploy.labels"),
        ("skep.rollout.check.errors", "x", LabelScope.CONTAINER, "deploy.labels"),
        ("skep.overlay.port", "4790", LabelScope.NETWORK, "driver_opts"),
        ("skep.overlay.key-rotation", "1h", LabelScope.NETWORK_OPTIONS, "skep cluster label"),
        ("skep.rebalance", "auto", LabelScope.NODE, "only on a service"),
    ],
)
def test_typo_is_rejected_in_new_label_and_warned_of_in_stored_label(
    key: str, value: str, scope: LabelScope, advice: str
) -> None:
    with pytest.raises(MistypedLabel) as raised:
        check_labels({key: value}, scope)

    assert key in raised.value.message
    assert advice in raised.value.message
    assert check_labels({key: value}, scope, [{key: value}]) == [raised.value.message]


@pytest.mark.parametrize("key", ["skep.team", "Skep.version", "skep.scheduled-by", "skep."])
def test_unknown_label_is_named_in_a_warning(key: str) -> None:
    (warning,) = check_labels({key: "x"}, LabelScope.SERVICE)

    assert warning.startswith(f'label "{key}" has no effect: Skep has no such label')


@pytest.mark.parametrize(
    ("key", "guess"),
    [
        ("skep.canary.steps", "skep.rollout.steps"),
        ("skep.strategy", "skep.rollout.strategy"),
        ("skep.canary", "skep.rollout.strategy=canary"),
        ("skep.host", "skep.http.host"),
        ("skep.cron", "skep.schedule"),
        ("skep.rollout", "skep.rollout.strategy"),
    ],
)
def test_guessed_name_gets_a_hint(key, guess):
    assert check_labels({key: "x"}, LabelScope.SERVICE) == [
        f'label "{key}" has no effect: Skep has no such label; did you mean {guess}?'
    ]


def test_name_of_a_group_leads_to_the_label_that_turns_it_on():
    (warning,) = check_labels({"skep.rollout": "canary"}, LabelScope.SERVICE)

    assert warning.endswith("did you mean skep.rollout.strategy=canary?")
    with pytest.raises(MistypedLabel, match=r"write skep\.autoscale\.max$"):
        check_labels({"skep.autoscale": "true"}, LabelScope.SERVICE)


CANARY = {"skep.http.port": "80", "skep.rollout.strategy": "canary"}


@pytest.mark.parametrize(
    ("key", "value", "others", "need"),
    [
        *(
            (f"skep.rollout.{name}", value, {"skep.http.port": "80"}, "skep.rollout.strategy")
            for name, value in [
                ("max-errors", "0%"),
                ("max-latency", "1s"),
                ("min-requests", "9"),
                ("compare", "errors"),
                ("warm-up", "1s"),
                ("header", "X-New"),
                ("cookie", "new"),
                ("sticky", "true"),
            ]
        ),
        ("skep.rollout.prometheus", "http://metrics", CANARY, "skep.rollout.check.NAME"),
        ("skep.rollout.max-failed-checks", "2", CANARY, "skep.rollout.check.NAME or"),
        ("skep.rollout.warm-up", "1s", {**CANARY, "skep.rollout.compare": "off"}, "skep.rollout."),
        ("skep.ingress.policy", "local", {}, "a port that is published"),
        ("skep.ingress.health-port", "9000", {}, "a port that is published"),
        ("skep.publish.address", "127.0.0.1", {}, "a published port"),
        ("skep.secrets.change-mode", "signal", {}, "a secret or a config"),
        ("skep.may-exit", "auto", {}, "the restart condition"),
        ("skep.rebalance", "auto", {}, "the mode replicated"),
    ],
)
def test_label_without_what_it_needs_causes_a_warning(key, value, others, need):
    spec = ServiceSpec(Labels={key: value, **others}, Mode=ServiceMode(Global=GlobalService()))

    (warning,) = check_service(spec, [])

    assert warning.startswith(f'label "{key}" has no effect: it needs {need}')


@pytest.mark.parametrize(
    "labels",
    [
        {**CANARY, "skep.rollout.max-errors": "1%"},
        {**CANARY, "skep.rollout.strategy": "rolling", "skep.rollout.max-errors": "1%"},
        {"skep.rollout.strategy": "rolling", "skep.rollout.check.up": "up > 0"},
        {"skep.http.port": "80", "skep.rollout.max-errors": "off"},
    ],
)
def test_label_that_works_or_is_switched_off_causes_no_warning(labels):
    assert check_service(ServiceSpec(Labels=labels), []) == []


def test_unmet_requirement_is_refused_unless_the_object_has_that_fault():
    labels = {"skep.http.host": "example.com"}

    with pytest.raises(InvalidSpec, match=r"it needs skep\.http\.port") as refusal:
        check_labels(labels, LabelScope.SERVICE, [{**labels, "skep.http.port": "80"}])

    assert check_labels(labels, LabelScope.SERVICE, [labels]) == [refusal.value.reason]


def test_invalid_value_on_a_volume_only_causes_a_warning():
    assert check_labels({"skep.volume": "x"}, LabelScope.VOLUME) == [
        "label skep.volume: write cache, remote, shared or member, not 'x'"
    ]


@pytest.mark.parametrize(
    ("spec_type", "key", "sent", "stored"),
    [
        (ServiceSpec, "skep.rebalance", "true", "auto"),
        (ServiceSpec, "skep.rebalance", '"Auto"', "auto"),
        (ServiceSpec, "skep.rebalance", "Never", "Never"),
        (ServiceSpec, "skep.rollout.sticky", "auto", "true"),
        (ServiceSpec, "skep.rollout.resume", "No", "manual"),
        (ServiceSpec, "skep.autoscale.paused", "Yes", "Yes"),
        (ServiceSpec, "skep.ingress.policy", "Local", "local"),
        (ServiceSpec, "skep.stateful", "maybe", "maybe"),
        (SwarmSpec, "skep.overlay.key-rotation", "2d", "48h"),
        (SwarmSpec, "skep.overlay.key-rotation", "47h30m", "2850m"),
        (SwarmSpec, "skep.join-token.ttl", "false", "off"),
        (SwarmSpec, "skep.join-token.ttl", "0", "0"),
    ],
)
def test_only_a_newer_spelling_is_stored_differently(spec_type, key, sent, stored):
    assert normalize_labels(spec_type(Labels={key: sent})).Labels == {key: stored}


@pytest.mark.parametrize(
    ("key", "old", "sent", "stored"),
    [
        ("skep.host.privileged", "off", "false", "off"),
        ("skep.host.privileged", "off", "disabled", "off"),
        ("skep.host.privileged", "off", "true", "true"),
        ("skep.host.privileged", "auto", "true", "true"),  # the stored value is invalid
        ("skep.identity.lifetime", "1h30m", "90m", "1h30m"),
        ("skep.identity.lifetime", "1h", "soon", "soon"),
        ("skep.secrets.change-mode", "None", "none", "None"),
        ("skep.stop-delay", "1m", "60s", "60s"),  # it replaces no tasks
    ],
)
def test_task_label_keeps_its_spelling_while_it_keeps_its_meaning(key, old, sent, stored):
    spec = normalize_labels(ServiceSpec(Labels={key: sent}), [ServiceSpec(Labels={key: old})])

    assert spec.Labels == {key: stored}


def test_value_that_an_older_release_stored_keeps_its_meaning():
    spec = ServiceSpec(Labels={"skep.rebalance": "true"})

    assert normalize_labels(spec, [spec]) == spec
    assert LABELS["skep.rebalance"].read(spec.Labels) is False
    assert check_service(spec, [spec]) == [
        'label "skep.rebalance" has no effect: write the value auto or off'
    ]


def test_known_and_unrelated_labels_cause_no_warning() -> None:
    labels = {
        "skep.secrets.env.a.b": "x",
        "skep.rebalance": "off",
        "skeptic": "",
        "skep-demo": "",
    }

    assert check_labels(labels, LabelScope.SERVICE) == []


def test_number_of_warnings_is_limited() -> None:
    labels = {f"skep.team{number}": "" for number in range(5000)}

    warnings = check_labels(labels, LabelScope.SERVICE)

    assert warnings[20:] == ["4980 more labels of this kind have no effect"]


def test_too_many_labels_are_refused_unless_the_object_has_them() -> None:
    labels = dict.fromkeys(map(str, range(5001)), "")

    with pytest.raises(InvalidArgument, match="the limit is 5000"):
        check_labels(labels, LabelScope.SERVICE)

    assert check_labels(labels, LabelScope.SERVICE, [labels]) == []


@pytest.mark.slow
@given(
    st.dictionaries(
        st.builds(
            lambda name, cut, text, count: name[:cut] + text * count + name[cut:],
            st.sampled_from(sorted(LABELS)),
            st.integers(0, 30),
            st.text(max_size=3),
            st.sampled_from([1, 2, 50_000]),
        ),
        st.text(max_size=4),
        max_size=2,
    ),
    st.sampled_from(LabelScope),
)
def test_any_labels_get_short_warnings_or_a_refusal(
    labels: dict[str, str], scope: LabelScope
) -> None:
    with allocates_at_most(), suppress(InvalidArgument):
        assert all(len(warning) < 2000 for warning in check_labels(labels, scope))
