"""Services over HTTP: status codes, bodies and Docker's error messages."""

from __future__ import annotations

from typing import Any

import pytest

from skep.api.types.tasks import TaskState, TaskStatus
from tests.support.api_harness import DATA, WEB, ApiHarness


async def test_new_service_is_shown_as_docker_shows_it(api: ApiHarness) -> None:
    """Source: a current Docker, the same request."""
    service_id = await api.create("services", WEB)

    body = await api.app.get(f"/services/{service_id}")

    port = {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}
    assert body["Spec"] == {
        "Name": "web",
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "nginx:alpine", "Isolation": "default"},
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {"Mode": "vip", "Ports": [port]},
    }
    assert "PreviousSpec" not in body


async def test_insert_defaults_fills_in_the_spec(api: ApiHarness) -> None:
    await api.create("services", WEB)

    spec = (await api.app.get("/services/web?insertDefaults=true"))["Spec"]

    policy = {"Condition": "any", "Delay": 5_000_000_000, "MaxAttempts": 0}
    assert policy == spec["TaskTemplate"]["RestartPolicy"]
    assert spec["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"] == 10_000_000_000
    assert spec["TaskTemplate"]["Resources"] == {"Limits": {}, "Reservations": {}}
    update = {
        "Parallelism": 1,
        "FailureAction": "pause",
        "Monitor": 5_000_000_000,
        "MaxFailureRatio": 0,
        "Order": "stop-first",
    }
    assert update == spec["UpdateConfig"] == spec["RollbackConfig"]


async def test_service_without_a_name_is_given_one(api: ApiHarness) -> None:
    service_id = await api.create("services", {**WEB, "Name": ""})

    assert (await api.app.get(f"/services/{service_id}"))["Spec"]["Name"]


async def test_duplicate_service_name_is_refused(api: ApiHarness) -> None:
    await api.create("services", WEB)

    status, message = await api.expect_error(
        "POST", "/services/create", {**WEB, "EndpointSpec": {}}
    )

    assert (status, "service web already exists" in message) == (409, True)


@pytest.mark.parametrize(
    ("mode", "status"), [("ingress", 400), ("host", 400)], ids=["ingress", "host"]
)
async def test_port_that_another_service_publishes_is_refused(
    api: ApiHarness, mode: str, status: int
) -> None:
    await api.create("services", WEB)
    ports = [{"TargetPort": 1, "PublishedPort": 8080, "PublishMode": mode}]
    other = {**WEB, "Name": "other", "EndpointSpec": {"Ports": ports}}

    refused = await api.expect_error("POST", "/services/create", other)

    assert status == refused[0]
    assert "port '8080' is already in use by service 'web'" in refused[1]


async def test_host_ports_and_other_protocols_do_not_conflict(api: ApiHarness) -> None:
    """The scheduler keeps tasks with the same host port apart."""
    host = {"TargetPort": 1, "PublishedPort": 9, "PublishMode": "host"}
    udp = {"TargetPort": 1, "PublishedPort": 8080, "Protocol": "udp"}
    await api.create("services", WEB)

    for name, port in (("a", host), ("b", host), ("c", udp)):
        await api.create("services", {**WEB, "Name": name, "EndpointSpec": {"Ports": [port]}})


@pytest.mark.parametrize("is_other", [False, True])
async def test_missing_secrets_and_configs_are_named(api: ApiHarness, *, is_other: bool) -> None:
    """A reference whose id belongs to another secret counts as missing too."""
    secret_id = await api.create("secrets", {"Name": "s", "Data": DATA}) if is_other else "no"
    file = {"Name": "f", "UID": "0", "GID": "0", "Mode": 292}
    container = {
        "Image": "x",
        "Secrets": [{"SecretID": secret_id, "SecretName": "hush", "File": file}],
    }

    status, message = await api.expect_error(
        "POST", "/services/create", {"Name": "x", "TaskTemplate": {"ContainerSpec": container}}
    )

    assert (status, "secret not found: hush" in message) == (400, True)


async def test_unknown_network_is_refused_and_host_network_is_not(api: ApiHarness) -> None:
    task = {**WEB["TaskTemplate"], "Networks": [{"Target": "nowhere"}]}  # type: ignore[dict-item]
    refused = await api.expect_error(
        "POST", "/services/create", {"Name": "x", "TaskTemplate": task}
    )
    assert refused == (404, "network nowhere not found")

    task["Networks"] = [{"Target": "host"}]
    await api.create("services", {"Name": "x", "TaskTemplate": task})


async def test_update_keeps_the_previous_spec_and_rollback_restores_it(
    api: ApiHarness,
) -> None:
    await api.create("services", WEB)
    first = await api.app.get("/services/web")
    spec = {**first["Spec"], "Labels": {"a": "b"}}

    target = f"/services/web/update?version={first['Version']['Index']}"
    assert await api.app.request("POST", target, spec) == (200, {"Warnings": None})
    second = await api.app.get("/services/web")
    assert (second["Spec"]["Labels"], second["PreviousSpec"]["Labels"]) == ({"a": "b"}, {})
    assert (await api.expect_error("POST", target, spec))[0] == 500

    target = f"/services/web/update?version={second['Version']['Index']}&rollback=previous"
    assert (await api.app.request("POST", target, second["Spec"]))[0] == 200
    third = await api.app.get("/services/web")
    assert (third["Spec"]["Labels"], third["PreviousSpec"]["Labels"]) == ({}, {"a": "b"})
    assert third["UpdateStatus"]["State"] == "rollback_started"


async def test_rollback_restores_the_spec_version(api: ApiHarness) -> None:
    """So a rollback does not replace the tasks that still match the old spec."""
    service_id = await api.create("services", WEB)
    for query in ("", "&rollback=previous"):
        current = await api.app.get("/services/web")
        target = f"/services/web/update?version={current['Version']['Index']}{query}"
        await api.app.request("POST", target, {**current["Spec"], "Labels": {"a": "b"}})

    service = api.cluster.store.view().services.require(service_id)
    assert service.spec_version == 0
    assert service.previous_spec_version > 0


@pytest.mark.parametrize(
    ("change", "status", "message"),
    [
        ({"Name": "other"}, 501, "renaming services is not supported"),
        ({"Mode": {"Global": {}}}, 501, "service mode change is not allowed"),
    ],
)
async def test_rename_and_mode_change_are_refused(
    api: ApiHarness, change: dict[str, Any], status: int, message: str
) -> None:
    await api.create("services", WEB)
    current = await api.app.get("/services/web")
    target = f"/services/web/update?version={current['Version']['Index']}"

    refused = await api.expect_error("POST", target, {**current["Spec"], **change})

    assert (refused[0], message in refused[1]) == (status, True)


async def test_service_without_a_previous_spec_cannot_be_rolled_back(api: ApiHarness) -> None:
    await api.create("services", WEB)
    current = await api.app.get("/services/web")
    target = f"/services/web/update?version={current['Version']['Index']}&rollback=previous"

    status, message = await api.expect_error("POST", target, current["Spec"])

    assert (status, "does not have a previous spec" in message) == (400, True)


async def test_removed_service_disappears_while_its_tasks_stop(api: ApiHarness) -> None:
    """`docker stack deploy` right after `docker stack rm` must not conflict with it."""
    service_id = await api.create("services", WEB)
    await api.create_task(service_id, 1)

    assert await api.app.request("DELETE", "/services/web") == (200, None)

    assert (await api.expect_error("GET", "/services/web"))[0] == 404
    assert (await api.expect_error("GET", f"/services/{service_id}"))[0] == 404
    assert await api.app.get("/services") == []
    await api.create("services", WEB)
    assert api.cluster.store.view().services.require(service_id).is_removed


async def test_registry_credentials_follow_their_spec_and_are_never_shown(api: ApiHarness) -> None:
    """`docker service update` without --with-registry-auth must keep them."""
    app = api.app
    auth: list[str] = []

    async def update(query: str = "", **headers: str) -> None:
        current = await app.get("/services/web")
        target = f"/services/web/update?version={current['Version']['Index']}{query}"
        spec = {**current["Spec"], "Labels": {"n": str(len(auth))}}
        status, response = await app.request("POST", target, spec, **headers)
        assert status == 200, response
        [service] = api.cluster.store.view().services
        auth.append(service.registry_auth)

    await app.request("POST", "/services/create", WEB, x_registry_auth="one")
    await update()
    await update(x_registry_auth="two")
    await update("&rollback=previous")
    await update("&registryAuthFrom=previous-spec")

    assert auth == ["one", "two", "one", "two"]
    assert "two" not in str(await app.get("/services/web"))
    refused = await api.expect_error(
        "POST", "/services/web/update?version=1&registryAuthFrom=x", WEB
    )
    assert refused == (400, "unsupported registryAuthFrom value")


async def test_status_counts_tasks(api: ApiHarness) -> None:
    service_id = await api.create("services", {**WEB, "Mode": {"Replicated": {"Replicas": 3}}})
    await api.create_task(service_id, 1)
    await api.create_task(service_id, 2, status=TaskStatus(State=TaskState.PREPARING))

    [plain], [counted] = await api.app.get("/services"), await api.app.get("/services?status=true")

    assert "ServiceStatus" not in plain
    assert counted["ServiceStatus"] == {"RunningTasks": 1, "DesiredTasks": 3, "CompletedTasks": 0}


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ('{"mode":["global"]}', ["g"]),
        ('{"mode":["replicated"]}', ["web"]),
        ('{"name":["w"]}', ["web"]),
        ('{"label":["a=b"]}', ["g"]),
        ('{"runtime":["plugin"]}', []),
    ],
)
async def test_filters_select_services(api: ApiHarness, filters: str, expected: list[str]) -> None:
    await api.create("services", WEB)
    plain = {"TaskTemplate": WEB["TaskTemplate"]}
    await api.create(
        "services", {**plain, "Name": "g", "Mode": {"Global": {}}, "Labels": {"a": "b"}}
    )

    body = await api.app.get(f"/services?filters={filters}")

    assert [service["Spec"]["Name"] for service in body] == expected
