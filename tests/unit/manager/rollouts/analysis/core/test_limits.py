"""The labels that configure canary analysis."""

from __future__ import annotations

import pytest

from manager.rollouts.analysis.core.limits import SuccessCriteria, read_criteria
from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.rollout_requests import LatencyLimit
from skep.api.types.services import ServiceSpec


@pytest.mark.parametrize(
    ("key", "text", "expected"),
    [
        ("compare", "Off", SuccessCriteria(compared=frozenset())),
        ("compare", "errors", SuccessCriteria(compared=frozenset({"errors"}))),
        ("compare", "latency, statuses, errors", SuccessCriteria()),
        ("max-errors", '"0.5 %"', SuccessCriteria(max_error_percent=0.5)),
        ("max-errors", "0", SuccessCriteria(max_error_percent=0)),
        ("max-latency", "600ms", SuccessCriteria(latency_limits=(LatencyLimit(99, 750),))),
        (
            "max-latency",
            "P50:100ms, p99.9=1s",
            SuccessCriteria(latency_limits=(LatencyLimit(50, 100), LatencyLimit(99.9, 1000))),
        ),
        ("min-requests", "0", SuccessCriteria(min_requests=0)),
        ("warm-up", "2 min", SuccessCriteria(warm_up_ns=120 * 10**9)),
        ("max-errors", "stored by an older release", SuccessCriteria()),
    ],
)
def test_labels_are_parsed(key: str, text: str, expected: SuccessCriteria) -> None:
    assert read_criteria({f"skep.rollout.{key}": text}) == expected


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("compare", ""),
        ("compare", "errors,speed"),
        ("max-errors", "0.01"),
        ("max-errors", "101%"),
        ("max-latency", "500"),
        ("max-latency", "p0:1s"),
        ("max-latency", "p100:1s"),
        ("max-latency", "p99:1m"),
        ("max-latency", "p99:1s,2s"),
        ("max-latency", "p99:1s\np50:1s"),
        ("min-requests", "-1"),
        ("warm-up", "soon"),
    ],
)
def test_an_invalid_label_is_refused_by_name(key: str, text: str) -> None:
    spec = ServiceSpec(Labels={"skep.http.port": "80", f"skep.rollout.{key}": text})

    with pytest.raises(InvalidSpec, match=f"label skep.rollout.{key}: write"):
        check_service_labels(spec, [])


def test_a_limit_needs_an_http_port() -> None:
    with pytest.raises(InvalidSpec, match=r"max-errors: it needs skep\.http\.port"):
        check_service_labels(ServiceSpec(Labels={"skep.rollout.max-errors": "1%"}), [])
