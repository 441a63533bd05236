"""The label `skep.keep-versions`."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import KEEP_ALL, KEEP_VERSIONS


@pytest.mark.parametrize(("text", "count"), [("1", 1), ('"25"', 25), ("All", KEEP_ALL)])
def test_count_is_a_number_or_all(text: str, count: int) -> None:
    assert KEEP_VERSIONS.parse({KEEP_VERSIONS.name: text}) == count


@pytest.mark.parametrize(
    "text", ["", "0", "-1", "1001", "3d", "\u0663", pytest.param("9" * 5000, id="huge")]
)
def test_other_values_are_refused(text: str) -> None:
    with pytest.raises(InvalidSpec, match="from 1 to 1000"):
        KEEP_VERSIONS.parse({KEEP_VERSIONS.name: text})
