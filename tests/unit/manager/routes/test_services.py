"""Services over HTTP: statuses, bodies and Docker's words."""

from __future__ import annotations

from typing import Any

import pytest

from api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.routes.harness import DATA, WEB, ApiHarness


async def test_new_service_is_shown_as_docker_shows_it(bed: ApiHarness) -> None:
    """Source: a current Docker, the same request."""
    service_id = await bed.make("services", WEB)

    found = await bed.app.get(f"/services/{service_id}")

    port = {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}
    assert {
        "Name": "web",
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "nginx:alpine", "Isolation": "default"},
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {"Mode": "vip", "Ports": [port]},
    } == found["Spec"]
    assert "PreviousSpec" not in found


async def test_defaults_are_inserted_where_they_are_asked_for(bed: ApiHarness) -> None:
    await bed.make("services", WEB)

    spec = (await bed.app.get("/services/web?insertDefaults=true"))["Spec"]

    policy = {"Condition": "any", "Delay": 5_000_000_000, "MaxAttempts": 0}
    assert policy == spec["TaskTemplate"]["RestartPolicy"]
    assert 10_000_000_000 == spec["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"]
    assert {"Limits": {}, "Reservations": {}} == spec["TaskTemplate"]["Resources"]
    update = {
        "Parallelism": 1,
        "FailureAction": "pause",
        "Monitor": 5_000_000_000,
        "MaxFailureRatio": 0,
        "Order": "stop-first",
    }
    assert update == spec["UpdateConfig"] == spec["RollbackConfig"]


async def test_service_without_a_name_is_given_one(bed: ApiHarness) -> None:
    service_id = await bed.make("services", {**WEB, "Name": ""})

    assert (await bed.app.get(f"/services/{service_id}"))["Spec"]["Name"]


async def test_second_service_of_a_name_is_refused(bed: ApiHarness) -> None:
    await bed.make("services", WEB)

    status, message = await bed.refusal("POST", "/services/create", {**WEB, "EndpointSpec": {}})

    assert (409, True) == (status, "service web already exists" in message)


@pytest.mark.parametrize(
    ("mode", "status"), [("ingress", 400), ("host", 400)], ids=["ingress", "host"]
)
async def test_port_that_another_service_publishes_is_refused(
    bed: ApiHarness, mode: str, status: int
) -> None:
    await bed.make("services", WEB)
    ports = [{"TargetPort": 1, "PublishedPort": 8080, "PublishMode": mode}]
    other = {**WEB, "Name": "other", "EndpointSpec": {"Ports": ports}}

    refused = await bed.refusal("POST", "/services/create", other)

    assert status == refused[0]
    assert "port '8080' is already in use by service 'web'" in refused[1]


async def test_host_ports_may_meet_and_protocols_differ(bed: ApiHarness) -> None:
    """The scheduler keeps tasks with the same host port apart."""
    host = {"TargetPort": 1, "PublishedPort": 9, "PublishMode": "host"}
    udp = {"TargetPort": 1, "PublishedPort": 8080, "Protocol": "udp"}
    await bed.make("services", WEB)

    for name, port in (("a", host), ("b", host), ("c", udp)):
        await bed.make("services", {**WEB, "Name": name, "EndpointSpec": {"Ports": [port]}})


@pytest.mark.parametrize("is_other", [False, True])
async def test_missing_secrets_and_configs_are_named(bed: ApiHarness, *, is_other: bool) -> None:
    """So is one whose id is that of another: the user would find that in the file."""
    secret_id = await bed.make("secrets", {"Name": "s", "Data": DATA}) if is_other else "no"
    file = {"Name": "f", "UID": "0", "GID": "0", "Mode": 292}
    container = {
        "Image": "x",
        "Secrets": [{"SecretID": secret_id, "SecretName": "hush", "File": file}],
    }

    status, message = await bed.refusal(
        "POST", "/services/create", {"Name": "x", "TaskTemplate": {"ContainerSpec": container}}
    )

    assert (400, True) == (status, "secret not found: hush" in message)


async def test_unknown_network_is_refused_and_hosts_own_is_not(bed: ApiHarness) -> None:
    task = {**WEB["TaskTemplate"], "Networks": [{"Target": "nowhere"}]}  # type: ignore[dict-item]
    refused = await bed.refusal("POST", "/services/create", {"Name": "x", "TaskTemplate": task})
    assert (404, "network nowhere not found") == refused

    task["Networks"] = [{"Target": "host"}]
    await bed.make("services", {"Name": "x", "TaskTemplate": task})


async def test_update_keeps_the_spec_from_before_and_rollback_brings_it_back(
    bed: ApiHarness,
) -> None:
    await bed.make("services", WEB)
    first = await bed.app.get("/services/web")
    spec = {**first["Spec"], "Labels": {"a": "b"}}

    target = f"/services/web/update?version={first['Version']['Index']}"
    assert (200, {"Warnings": None}) == await bed.app.ask("POST", target, spec)
    second = await bed.app.get("/services/web")
    assert ({"a": "b"}, {}) == (second["Spec"]["Labels"], second["PreviousSpec"]["Labels"])
    assert 500 == (await bed.refusal("POST", target, spec))[0]

    target = f"/services/web/update?version={second['Version']['Index']}&rollback=previous"
    assert 200 == (await bed.app.ask("POST", target, second["Spec"]))[0]
    third = await bed.app.get("/services/web")
    assert ({}, {"a": "b"}) == (third["Spec"]["Labels"], third["PreviousSpec"]["Labels"])
    assert "rollback_started" == third["UpdateStatus"]["State"]


async def test_spec_version_comes_back_with_the_spec(bed: ApiHarness) -> None:
    """So a rollback does not replace the tasks that still are what the old spec says."""
    service_id = await bed.make("services", WEB)
    for query in ("", "&rollback=previous"):
        shown = await bed.app.get("/services/web")
        target = f"/services/web/update?version={shown['Version']['Index']}{query}"
        await bed.app.ask("POST", target, {**shown["Spec"], "Labels": {"a": "b"}})

    service = bed.cluster.store.view().services.need(service_id)
    assert 0 == service.spec_version
    assert service.previous_spec_version > 0


@pytest.mark.parametrize(
    ("change", "status", "words"),
    [
        ({"Name": "other"}, 501, "renaming services is not supported"),
        ({"Mode": {"Global": {}}}, 501, "service mode change is not allowed"),
    ],
)
async def test_what_a_service_cannot_change_is_refused(
    bed: ApiHarness, change: dict[str, Any], status: int, words: str
) -> None:
    await bed.make("services", WEB)
    shown = await bed.app.get("/services/web")
    target = f"/services/web/update?version={shown['Version']['Index']}"

    refused = await bed.refusal("POST", target, {**shown["Spec"], **change})

    assert (status, True) == (refused[0], words in refused[1])


async def test_service_without_a_past_cannot_be_rolled_back(bed: ApiHarness) -> None:
    await bed.make("services", WEB)
    shown = await bed.app.get("/services/web")
    target = f"/services/web/update?version={shown['Version']['Index']}&rollback=previous"

    status, message = await bed.refusal("POST", target, shown["Spec"])

    assert (400, True) == (status, "does not have a previous spec" in message)


async def test_removed_service_is_gone_at_once_while_its_tasks_end(bed: ApiHarness) -> None:
    """`docker stack rm` and then `deploy` of the same stack must not meet."""
    service_id = await bed.make("services", WEB)
    await bed.make_task(service_id, 1)

    assert (200, None) == await bed.app.ask("DELETE", "/services/web")

    assert 404 == (await bed.refusal("GET", "/services/web"))[0]
    assert 404 == (await bed.refusal("GET", f"/services/{service_id}"))[0]
    assert [] == await bed.app.get("/services")
    await bed.make("services", WEB)
    assert bed.cluster.store.view().services.need(service_id).is_removed


async def test_credentials_go_along_with_specs_and_are_never_shown(bed: ApiHarness) -> None:
    """What `docker service update` without --with-registry-auth must not lose."""
    app = bed.app
    auth: list[str] = []

    async def update(query: str = "", **headers: str) -> None:
        shown = await app.get("/services/web")
        target = f"/services/web/update?version={shown['Version']['Index']}{query}"
        spec = {**shown["Spec"], "Labels": {"n": str(len(auth))}}
        status, answer = await app.ask("POST", target, spec, **headers)
        assert status == 200, answer
        [service] = bed.cluster.store.view().services
        auth.append(service.registry_auth)

    await app.ask("POST", "/services/create", WEB, x_registry_auth="one")
    await update()
    await update(x_registry_auth="two")
    await update("&rollback=previous")
    await update("&registryAuthFrom=previous-spec")

    assert ["one", "two", "one", "two"] == auth
    assert "two" not in str(await app.get("/services/web"))
    refused = await bed.refusal("POST", "/services/web/update?version=1&registryAuthFrom=x", WEB)
    assert (400, "unsupported registryAuthFrom value") == refused


async def test_status_counts_tasks(bed: ApiHarness) -> None:
    service_id = await bed.make("services", {**WEB, "Mode": {"Replicated": {"Replicas": 3}}})
    await bed.make_task(service_id, 1)
    await bed.make_task(service_id, 2, status=TaskStatus(State=TaskState.PREPARING))

    [plain], [counted] = await bed.app.get("/services"), await bed.app.get("/services?status=true")

    assert "ServiceStatus" not in plain
    assert {"RunningTasks": 1, "DesiredTasks": 3, "CompletedTasks": 0} == counted["ServiceStatus"]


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
async def test_filters_choose_services(bed: ApiHarness, filters: str, expected: list[str]) -> None:
    await bed.make("services", WEB)
    plain = {"TaskTemplate": WEB["TaskTemplate"]}
    await bed.make("services", {**plain, "Name": "g", "Mode": {"Global": {}}, "Labels": {"a": "b"}})

    found = await bed.app.get(f"/services?filters={filters}")

    assert expected == [each["Spec"]["Name"] for each in found]
