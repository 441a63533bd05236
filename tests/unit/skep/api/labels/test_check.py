"""Labels with Skep's prefix are accepted, rejected, or named in a warning."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

import manager
from manager.rollouts.core import policy
from skep.api.errors import InvalidArgument
from skep.api.labels.check import LABELS, MistypedLabel, check_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.rollouts import ROLLOUTS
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
        ("skep.rebalance", "true", LabelScope.SERVICE, "auto or off"),
        ("skep.rebalance", "Auto", LabelScope.SWARM, "auto or off"),
        ("skep.rotate", "yes", LabelScope.SECRET, "auto or off"),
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


def test_known_and_unrelated_labels_cause_no_warning() -> None:
    labels = {
        "skep.rollout.check.a.b": "x",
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


def test_table_has_every_label_that_the_managers_read() -> None:
    sources = "".join(path.read_text() for path in Path(manager.__file__).parent.rglob("*.py"))
    names = set(re.findall(r'"(skep\.[a-z_.-]*[a-z])"', sources))
    names -= {"skep.acme", "skep.autoscale", "skep.http", "skep.rollout"}
    names -= {"skep.host", "skep.identity", "skep.join-token", "skep.socket", "skep.vault"}
    names -= {"skep.secrets.env"}
    names |= {ROLLOUTS.prefix + key for key in policy._PARSERS}

    assert names - LABELS.keys() == set()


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
    with allocates_at_most(), suppress(MistypedLabel):
        assert all(len(warning) < 2000 for warning in check_labels(labels, scope))
