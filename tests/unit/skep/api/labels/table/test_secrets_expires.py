"""The label `skep.expires`."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.secrets import EXPIRES
from skep.process.times import ZERO_TIME, from_api_time, to_api_time


@pytest.mark.parametrize(
    ("text", "end"),
    [
        ("1 year", "2031-01-01T00:00:00Z"),
        ("90d", "2030-04-01T00:00:00Z"),
        ("'1h 30m'", "2030-01-01T01:30:00Z"),
        ("2031-01-31", "2031-01-31T00:00:00Z"),
        ("2031-01-31 12:00", "2031-01-31T12:00:00Z"),
        ("2031-01-31t12:00:00+02:00", "2031-01-31T10:00:00Z"),
        ("Never", ZERO_TIME),
    ],
)
def test_label_is_a_duration_or_a_date(text: str, end: str) -> None:
    label = EXPIRES.parse({"skep.expires": text})

    assert to_api_time(label.compute_end_ns(from_api_time("2030-01-01T00:00:00Z"))) == end


@pytest.mark.parametrize(
    "text", ["", "0", "90", "-1d", "soon", "31.01.2031", "2031-02-30", "0001-01-01", "1d" * 999]
)
def test_invalid_label_is_refused_unless_it_is_stored_already(text: str) -> None:
    labels = {"skep.expires": text}

    with pytest.raises(InvalidSpec, match="write a date"):
        check_labels(labels, LabelScope.SECRET)
    check_labels(labels, LabelScope.SECRET, [labels])
    assert EXPIRES.find(labels) is None
