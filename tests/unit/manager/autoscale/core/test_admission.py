"""Autoscaling labels: their spellings, and the policies that are refused."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import get_policy
from skep.api.labels.check import LABELS
from skep.api.labels.table.autoscale import AUTOSCALING, ResourceTarget
from tests.unit.manager.autoscale.simulation import MIB, QUERY, ROUTE, stack_spec
from tests.unit.manager.orchestrator.core.world import GLOBAL, job

VALID = {"max": 5, "cpu": "50%"}
KEYS = [
    name.removeprefix(AUTOSCALING.prefix) for name in LABELS if name.startswith(AUTOSCALING.prefix)
]


def without_resources(spec):
    return replace(spec, TaskTemplate=replace(spec.TaskTemplate, Resources=None))


@pytest.mark.parametrize(
    ("key", "text", "field", "expected"),
    [
        ("cpu", '" 70 %"', "cpu", ResourceTarget(0.7, is_relative=True)),
        ("cpu", "500m", "cpu", ResourceTarget(0.5)),
        ("cpu", ".5", "cpu", ResourceTarget(0.5)),
        ("cpu", "16 Cores", "cpu", ResourceTarget(16)),
        ("memory", "512M", "memory", ResourceTarget(512 * MIB)),
        ("memory", "1.5 GiB", "memory", ResourceTarget(1536 * MIB)),
        ("memory", "64Mi", "memory", ResourceTarget(64 * MIB)),
        ("requests", "100", "requests_per_s", 100),
        ("requests", "30 / min", "requests_per_s", 0.5),
        ("tolerance", "5%", "tolerance", 0.05),
        ("tolerance", "0", "tolerance", 0),
        ("down-window", "2 min", "down_window_s", 120),
        ("paused", "Yes", "is_paused", True),
    ],
)
def test_label_is_read_leniently(key, text, field, expected):
    assert getattr(get_policy(stack_spec({**VALID, key: text})), field) == expected


@pytest.mark.parametrize(
    ("autoscale", "message"),
    [
        ({"cpu": "50%"}, "cpu: it needs skep.autoscale.max"),
        ({"max": 5}, "max: it needs a target"),
        ({**VALID, "max": 0}, "max: write a number of replicas of at least 1, not '0'"),
        ({**VALID, "max": 100_001}, "max: it must be at most 100000"),
        ({**VALID, "min": 6}, "min: 6 is more than skep.autoscale.max, 5"),
        ({**VALID, "min": -1}, "min: write a number of replicas, not '-1'"),
        ({**VALID, "min": 0}, "min: CPU and memory cannot wake"),
        ({**VALID, "fallback": 9}, "fallback: 9 is more than"),
        ({**VALID, "cpu": 70}, "cpu: write 70% of the reservation"),
        ({**VALID, "cpu": "0%"}, "cpu: write 70% of the reservation"),
        ({**VALID, "memory": 80}, "memory: write 80% of the reservation"),
        ({**VALID, "tolerance": 10}, "tolerance: write a tolerance below 100%"),
        ({**VALID, "warm-up": 30}, "warm-up: write a duration of at most 24h"),
        ({**VALID, "requests": 10}, "requests: no request would pass the gateway"),
        ({**VALID, "query": "up"}, "query: it needs skep.autoscale.prometheus"),
        ({**VALID, "prometheus.secret": "a"}, "prometheus.secret: it needs"),
        ({**VALID, **QUERY, "query": "sum("}, "query: "),
        ({**VALID, **QUERY, "query": "a" * 5000}, "query: it has 5000 characters"),
        ({**VALID, **QUERY, "query.target": "inf"}, "query.target: write a positive"),
        ({**VALID, **QUERY, "prometheus": "me:password@host"}, "prometheus: write an address"),
    ],
)
def test_invalid_label_is_refused_with_its_name(autoscale, message):
    with pytest.raises(InvalidSpec) as refusal:
        check_service_labels(stack_spec(autoscale), [])

    assert refusal.value.reason.startswith(f"label {AUTOSCALING.prefix}{message}")


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (replace(stack_spec(VALID), Mode=GLOBAL), "it needs the mode replicated"),
        (replace(stack_spec(VALID), Mode=job(1, 1)), "it needs the mode replicated"),
        (without_resources(stack_spec(VALID)), "set --reserve-cpu"),
        (stack_spec(VALID, cpu_limit=0.52), "lower the target, or raise --limit-cpu"),
        (stack_spec({**VALID, "requests": 1}, {"skep.http.port": "80"}), "add skep.http.host"),
    ],
)
def test_policy_that_can_never_work_is_refused_with_the_remedy(spec, message):
    with pytest.raises(InvalidSpec, match=message):
        check_service_labels(spec, [])


def test_removing_the_reservation_is_refused_although_the_labels_are_unchanged():
    with pytest.raises(InvalidSpec, match="needs a reservation"):
        check_service_labels(without_resources(stack_spec(VALID)), [stack_spec(VALID)])


def test_invalid_label_that_an_older_release_stored_is_a_warning_and_has_no_effect():
    spec = stack_spec({"max": "many"})

    assert check_service_labels(spec, [spec]) == [
        f"label {AUTOSCALING.prefix}max: write a number of replicas of at least 1, not 'many'"
    ]
    assert get_policy(spec) is None


@given(st.sampled_from(KEYS), st.text('0123456789.%/ msMiBkge-é\n"', max_size=12) | st.text())
def test_any_value_is_accepted_or_refused(key, text):
    with suppress(InvalidSpec):
        assert check_service_labels(stack_spec({**VALID, **QUERY, key: text}, ROUTE), []) == []
