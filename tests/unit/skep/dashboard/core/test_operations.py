"""The operations that a browser may call."""

import pytest

from skep.api.access.table import OPERATIONS
from skep.api.errors import Forbidden, InvalidArgument
from skep.dashboard.core.operations import ALLOWED_OPERATIONS, resolve_call


def test_allowed_operations_exist_and_reveal_nothing() -> None:
    harmless = {row.name for row in OPERATIONS if row.action not in ("reveal", "export")}

    assert ALLOWED_OPERATIONS - harmless == set()


@pytest.mark.parametrize(
    ("method", "path"),
    [("DELETE", "/services/web"), ("GET", "/services/web%2Flogs"), ("GET", "/v1.44/swarm")],
)
def test_other_operations_are_forbidden(method: str, path: str) -> None:
    with pytest.raises(Forbidden):
        resolve_call(method, f"/dashboard/api{path}", "")


@pytest.mark.parametrize("name", ["..", "%2e%2e%2fa", ".", "", "a%0d%0a", "a b", "a#", "é"])
def test_ambiguous_path_is_refused(name: str) -> None:
    with pytest.raises(InvalidArgument):
        resolve_call("POST", f"/dashboard/api/containers/{name}/exec", "")


@pytest.mark.parametrize("name", ["create%3F", "a%252Fkill", "a%23"])
def test_escapes_reach_the_api_as_escapes(name: str) -> None:
    call = resolve_call("POST", f"/dashboard/api/containers/{name}/exec", "a=%26")

    assert call.target == f"/containers/{name}/exec?a=%26"
