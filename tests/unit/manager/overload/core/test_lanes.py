"""The lanes of HTTP requests."""

import pytest

from manager.overload.core.lanes import _LANES, Lane, choose_lane
from skep.api.access.table import OPERATIONS, find_operation


@pytest.mark.parametrize(
    ("method", "path", "lane"),
    [
        ("GET", "/cluster/overview", Lane.STATUS),
        ("GET", "/metrics", Lane.STATUS),
        ("DELETE", "/services/web", Lane.RELIEF),
        ("POST", "/cluster/access/login", Lane.PUBLIC),
        ("GET", "/services/web/logs", Lane.STREAM),
        ("GET", "/tasks", Lane.LIST),
        ("POST", "/services/create", Lane.ORDINARY),
    ],
)
def test_operation_has_its_lane(method: str, path: str, lane: Lane) -> None:
    operation, _ = find_operation(method, path)

    assert choose_lane(operation) is lane


def test_lanes_name_existing_operations() -> None:
    assert _LANES.keys() <= {operation.name for operation in OPERATIONS}
