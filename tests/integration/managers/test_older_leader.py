"""New features are refused while any manager runs an earlier release, regardless of the leader."""

from __future__ import annotations

from typing import Any

import pytest

from skep.api.formats import CLUSTER_SCHEMA
from tests.integration.cluster.releases import cache_release
from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.joining import join
from tests.integration.managers.leadership import find_leader, restart_on
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until

CANARY = {"skep.rollout.strategy": "canary"}
ROTATE = {"skep.rotate": "auto"}


def _service(name: str, labels: dict[str, str], **fields: Any) -> dict[str, Any]:
    task = {"ContainerSpec": {"Image": "busybox"}}
    return {"Name": name, "Labels": labels, "TaskTemplate": task, **fields}


def _update_path(manager: ManagerProcess, name: str) -> str:
    version = manager.get(f"/services/{name}")["Version"]["Index"]
    return f"/services/{name}/update?version={version}"


def _refusals(manager: ManagerProcess) -> list[tuple[int, str]]:
    """Request each feature of 0.2.0; return each status and the first word of its message."""
    job = {"Mode": {"ReplicatedJob": {}}}
    requests = [
        (_update_path(manager, "web"), _service("web", CANARY)),
        ("/services/create", {"name": "a", "labels": CANARY}),
        ("/v1.44//services/create/", _service("b", {"skep.schedule": "0 3 * * *"}, **job)),
        ("/services/create", _service("c", {"skep.depends_on": "web"})),
        ("/services/web/revisions/1", None),
        ("/secrets/create", {"Name": "d", "Data": "eA==", "Labels": ROTATE}),
        ("/configs/site/rotate", {"Data": "eQ=="}),
    ]
    responses = [manager.request("POST", target, content) for target, content in requests]
    return [
        (response.status, response.json().get("message", "").partition(" ")[0])
        for response in responses
    ]


REFUSED = [
    (409, word)
    for word in ("rollouts", "rollouts", "scheduled", "dependencies", "rollbacks", "new", "new")
]


@pytest.mark.timeout(400)  # several restarts of managers, each waited for
def test_features_are_refused_until_the_last_manager_is_upgraded(make_manager: MakeManager) -> None:
    release = cache_release("0.1.0")
    old, *new = managers = [make_manager() for _ in range(3)]
    old.release = release
    old.init()
    for manager in new:
        join(manager, old)
    find_leader(managers)
    assert old.request("POST", "/services/create", _service("web", {})).status == 201
    assert old.request("POST", "/configs/create", {"Name": "site", "Data": "eA=="}).status == 201

    # The first manager leads; it would accept and ignore the labels.
    assert _refusals(new[0]) == REFUSED

    def is_led_by_new() -> bool:
        if find_leader(managers) is old:
            restart_on(old, release)
        return find_leader(managers) is not old

    wait_until(is_led_by_new, timeout_s=120)
    assert [_refusals(manager) for manager in managers] == [REFUSED] * 3
    assert [service["Spec"]["Labels"] for service in old.get("/services")] == [{}]

    restart_on(old, None)
    find_leader(managers)
    wait_until(lambda: new[0].get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, timeout_s=60)
    for number, manager in enumerate(managers):
        created = manager.request("POST", "/services/create", _service(f"s{number}", CANARY))
        assert created.status == 201
