"""The label of a service's disruption budget."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.orchestrator.drain.core.budget import get_budget
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.services import MAX_UNAVAILABLE
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec


@pytest.mark.parametrize(
    ("text", "slots"), [("0", 0), ("2", 2), ('"1"', 1), ("0%", 0), ("25%", 2), ("100 %", 5)]
)
def test_budget_is_a_number_or_a_percentage_rounded_up(text: str, slots: int) -> None:
    assert get_budget(replace(spec(replicas(5)), Labels={MAX_UNAVAILABLE.name: text})) == slots


@pytest.mark.parametrize("text", ["", "-1", "1.5", "101%", "one", "9" * 5000])
def test_invalid_budget_is_refused_but_tolerated_in_a_stored_service(text: str) -> None:
    service = replace(spec(replicas(5)), Labels={MAX_UNAVAILABLE.name: text})

    with pytest.raises(InvalidSpec, match="such as 1 or 25%"):
        MAX_UNAVAILABLE.parse_service(service)
    assert get_budget(service) is None


def test_global_service_has_no_budget() -> None:
    with pytest.raises(InvalidSpec, match="only replicated services"):
        MAX_UNAVAILABLE.parse_service(replace(spec(GLOBAL), Labels={MAX_UNAVAILABLE.name: "1"}))
