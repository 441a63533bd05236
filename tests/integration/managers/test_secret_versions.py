"""The versions of a secret during and after the upgrade of managers from release 0.2.0."""

from __future__ import annotations

import base64

import pytest

from skep.api.formats import CLUSTER_SCHEMA
from tests.integration.cluster.releases import cache_release
from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.joining import join
from tests.integration.managers.leadership import find_leader, restart_on
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until


def _rotate(manager: ManagerProcess, value: bytes) -> str:
    body = {"Data": base64.b64encode(value).decode()}
    return manager.request("POST", "/secrets/key/rotate", body).json()["ID"]


def _history(manager: ManagerProcess) -> list[tuple[int, str, str]]:
    entries = reversed(manager.get("/secrets/key/versions"))
    return [(entry["Version"], entry["ID"], entry["Cause"]) for entry in entries]


@pytest.mark.timeout(400)  # several restarts of managers, each waited for
def test_versions_are_taken_over_and_a_mixed_cluster_rotates(make_manager: MakeManager) -> None:
    release = cache_release("0.2.0")
    old, new = managers = [make_manager(), make_manager()]
    old.release = release
    old.init()
    ids = [old.request("POST", "/secrets/create", {"Name": "key", "Data": "eA=="}).json()["ID"]]
    ids.append(_rotate(old, b"2"))
    join(new, old)
    assert find_leader(managers) is old

    ids.append(_rotate(new, b"3"))

    assert new.get("/cluster/summary/secrets")["Items"][0]["Version"] == 3
    assert new.get("/cluster/summary")["Nodes"] == new.get("/cluster/summary/nodes")["Total"] == 2
    for route, body in (("plan", {"Data": "eQ=="}), ("rollback", {}), ("rotate", {})):
        response = new.request("POST", f"/secrets/key/{route}", body)
        assert "need a newer version of Skep" in response.json()["message"]

    def is_led_by_new() -> bool:
        if find_leader(managers) is old:
            restart_on(old, release)
        return find_leader(managers) is new

    wait_until(is_led_by_new, timeout_s=120)
    ids.append(_rotate(old, b"4"))
    taken_over = [(number, id_, "unknown") for number, id_ in enumerate(ids, 1)]
    assert _history(new) == taken_over

    restart_on(old, None)
    find_leader(managers)
    wait_until(lambda: new.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, timeout_s=60)
    assert old.request("POST", "/secrets/key/rollback", {"To": 2}).status == 200
    assert _history(old) == [*taken_over, (5, ids[1], "rollback")]
