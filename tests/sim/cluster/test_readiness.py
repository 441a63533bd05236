"""A release replaces the old one only once it answers."""

import asyncio
import re

import pytest

from skep.api.types.deploys.stacks import DeployState
from tests.sim.cluster import faults
from tests.sim.cluster.engine import CRASHING
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.services import (
    DATABASE,
    LOOPBACK,
    build_service,
    create,
    deploy,
    is_served,
    read_update_state,
    update,
    without_outage,
)

HOST_ADDRESS = "10.9.9.9:8000"
ROUTED = {"skep.http.port": "8000"}
CANARY = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "50:5s,100"}


async def list_findings(cluster):
    findings = (await cluster.read_overview()).Problems
    return [(f.Level, f.Message) for f in findings if f.Reason == "not-answering"]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("both", "mistake", "cause"),
    [
        ({}, {"BIND": LOOPBACK}, "site_web listens on 127.0.0.1:8000 only"),
        ({}, {"BIND": LOOPBACK, "replicas": 3}, "127.0.0.1:8000 only"),
        ({"defaults": "0.4.0"}, {"BIND": LOOPBACK}, "127.0.0.1:8000 only"),
        ({"labels": CANARY}, {"BIND": LOOPBACK}, "127.0.0.1:8000 only"),
        ({"container": {"Healthcheck": {"Test": ["CMD", "true"]}}}, {"BIND": LOOPBACK}, "only"),
        ({}, {"BIND": "0.0.0.0:9000"}, "listens on port 9000, but not on port 8000"),
        ({}, {"ports": [80]}, "listens on port 8000, but not on port 80"),
        ({}, {"BIND": ""}, "does not listen on port 8000"),
        ({}, {"BIND": "", "EXITS_AFTER": 50}, "non-zero exit (1)"),
        ({}, {"BIND": "", "EXITS_AFTER": 1, "EXIT_CODE": 0}, "exited before it answered"),
        ({}, {"LOADS_AFTER": 16, "EXITS_AFTER": 15}, "non-zero exit (1)"),
        ({}, {"LOADS_AFTER": 1000}, "does not answer GET /"),
        ({}, {"STATUS": 500}, "with the status 500"),
    ],
)
@simulated(managers=1)
async def test_bad_release_fails_while_the_old_release_serves(cluster, both, mistake, cause):
    await deploy(cluster, **both)

    async with without_outage(cluster):
        assert cause in await deploy(cluster, **both, **mistake)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({}, {"OPENS_AFTER": 70}),
        ({}, {"LOADS_AFTER": 40}),
        ({"replicas": 3}, {"ports": [9000], "BIND": "0.0.0.0:9000", "OPENS_AFTER": 3}),
        ({"ports": [8000, 5678]}, {"VERSION": 2}),
        (
            {"ports": [8000, 5678], "BIND": "0.0.0.0:8000 0.0.0.0:5678", "defaults": "0.4.0"},
            {"BIND": "0.0.0.0:8000"},
        ),
    ],
    ids=["late port", "slow import", "moved port", "unused port", "closed port with old defaults"],
)
@simulated(managers=1)
async def test_good_release_gets_traffic_once_it_answers(cluster, old, new):
    await deploy(cluster, **old)

    async with without_outage(cluster):
        assert await deploy(cluster, **old | new) == ""
    assert await list_findings(cluster) == []


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "options",
    [{"labels": {"skep.http.port": "8000"}, "ports": [9000]}, {"labels": CANARY}],
    ids=["route", "canary"],
)
@simulated(managers=1)
async def test_task_without_baseline_is_starting_until_it_listens(cluster, options):
    await deploy(
        cluster, **options, BIND="", defaults="0.3.0", replicas=int("ports" not in options)
    )
    deploying = asyncio.create_task(deploy(cluster, **options, OPENS_AFTER=15, defaults="0.3.0"))

    async def read_state():
        tasks = await cluster.request("GET", "/tasks")
        return max(tasks, key=lambda task: task["CreatedAt"])["Status"]["State"]

    await asyncio.sleep(12)
    assert await read_state() == "starting"
    await asyncio.sleep(10)
    assert await read_state() == "running"
    deploying.cancel()


@simulated(managers=1)
async def test_wrong_http_port_fails_the_deploy_without_replacing_tasks(cluster):
    await deploy(cluster, labels={"skep.http.port": "8000"})
    before = cluster.list_running()

    reason = await deploy(cluster, labels={"skep.http.port": "80"})

    assert reason == "service site_web: it listens on port 8000, but not on port 80"
    assert cluster.list_running() == before


@simulated(managers=1)
async def test_web_server_behind_a_proxy_must_keep_listening(cluster):
    web = {"ports": [], "container": {"Args": ["gunicorn", "app"]}}
    await deploy(cluster, **web)

    assert await deploy(cluster, **web, BIND="0.0.0.0:9000") == ""
    assert "127.0.0.1:8000 only" in await deploy(cluster, **web, BIND=LOOPBACK)


@simulated(managers=1)
async def test_stop_first_service_is_rolled_back(cluster):
    await deploy(cluster, order="stop-first")

    assert "status 500" in await deploy(cluster, order="stop-first", STATUS=500)
    assert is_served(cluster)


@simulated(managers=1)
async def test_restart_outside_a_deploy_is_reported_but_not_stopped(
    cluster,
):
    await deploy(cluster)
    await deploy(cluster, VERSION=2)
    ((machine, old),) = cluster.list_running()
    machine.engine.end(old, 1)
    await asyncio.sleep(4)
    restarted = [*machine.engine.containers.values()][-1]
    restarted.spec.request.Env.append("STATUS=500")

    await asyncio.sleep(90)

    assert cluster.list_running() == [(machine, restarted)]
    message = "task site_web.1 answers GET / on port 8000 with the status 500"
    assert await list_findings(cluster) == [("warning", message)]


@simulated(managers=1)
async def test_existing_service_on_loopback_is_only_reported_with_old_defaults(cluster):
    fault = "listens on 127.0.0.1:8000 only: bind it to 0.0.0.0"
    await deploy(cluster, BIND=LOOPBACK, defaults="0.4.0", labels={"skep.readiness": "off"})

    assert await deploy(cluster, BIND=LOOPBACK, defaults="0.4.0", VERSION=2) == ""

    (service,) = (await cluster.request("GET", "/stacks/site"))["Services"]
    assert service["Unproven"] == f"it {fault}"
    assert await list_findings(cluster) == [("error", f"task site_web.1 {fault}")]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("options", "level"),
    [
        ({}, "error"),
        ({"defaults": "0.4.0"}, "warning"),
        ({"defaults": "0.4.0", "BIND": "127.0.0.1:5678", "OPENS_AFTER": 20}, "error"),
    ],
)
@simulated(managers=1)
async def test_unused_published_port_is_only_a_warning_with_old_defaults(cluster, options, level):
    await deploy(cluster, ports=[5678], **options)
    await asyncio.sleep(45)

    assert [found for found, _ in await list_findings(cluster)] == [level]


@pytest.mark.slow
@simulated(managers=1)
async def test_move_to_a_unix_socket_names_the_label_that_allows_it(cluster):
    web = {"ports": [], "container": {"Args": ["gunicorn", "app"]}}
    await deploy(cluster, **web)

    assert "skep.readiness=off" in await deploy(cluster, **web, BIND="")
    assert await deploy(cluster, **web, BIND="", labels={"skep.readiness": "off"}) == ""


@simulated(managers=1)
async def test_reset_connection_does_not_lower_the_baseline(cluster):
    await deploy(cluster, RESETS_FOR=2)

    assert "status 500" in await deploy(cluster, STATUS=500)


@simulated(managers=1)
async def test_requests_end_if_a_port_resets_every_connection(cluster):
    await deploy(cluster, RESETS_FOR=1000)
    await asyncio.sleep(45)
    ((_, container),) = cluster.list_running()
    before = container.requests

    await asyncio.sleep(90)

    assert container.requests == before


@simulated(managers=1)
async def test_label_switches_the_check_off(cluster):
    await deploy(cluster)

    assert await deploy(cluster, BIND=LOOPBACK, labels={"skep.readiness": "off"}) == ""
    assert await list_findings(cluster) == []


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("options", "requests"),
    [
        ({}, 1),
        ({"STATUS": "of another protocol"}, 1),
        ({"ports": [25], "BIND": "0.0.0.0:25"}, 0),
        ({"container": {"Args": ["redis-server"]}}, 0),
        ({"defaults": "0.4.0"}, 0),
        ({"labels": {"skep.readiness": "listen"}}, 0),
    ],
)
@simulated(managers=1)
async def test_only_web_ports_get_a_request(cluster, options, requests):
    await deploy(cluster, **options)
    await asyncio.sleep(35)

    assert [container.requests for _, container in cluster.list_running()] == [requests]


@pytest.mark.slow
@simulated(managers=1)
async def test_crash_after_the_monitor_period_fails_a_deploy_that_still_runs(cluster):
    await deploy(cluster, build_service("worker", ports=[]))

    worker = build_service("worker", ports=[], EXITS_AFTER=12)
    assert "site_worker: its tasks keep failing" in await deploy(cluster, worker, OPENS_AFTER=12)


@simulated(managers=1)
async def test_start_first_keeps_the_old_task_if_the_release_exits_at_once(cluster):
    await create(cluster, "worker", 1, update={"Parallelism": 1, "Order": "start-first"})
    ((_, old),) = cluster.list_running()

    await update(cluster, "worker", CRASHING)
    await asyncio.sleep(30)

    assert (await read_update_state(cluster, "worker"), old.is_running) == ("paused", True)


@simulated(managers=1)
async def test_rollback_does_not_need_a_port_that_only_the_later_release_opened(cluster):
    await deploy(cluster, ports=[8000, 5678])
    await deploy(cluster, ports=[8000, 5678], BIND="0.0.0.0:8000 0.0.0.0:5678")

    await cluster.request("POST", "/stacks/site/rollback", {})
    await asyncio.sleep(45)

    assert [c.variables["BIND"] for _, c in cluster.list_running()] == ["0.0.0.0:8000"]


@pytest.mark.slow
@simulated(workers=1)
async def test_baseline_outlasts_the_leader_and_the_daemons(cluster):
    await deploy(cluster)
    for machine in (cluster.leader, cluster.list_running()[0][0]):
        await faults.kill_daemon(cluster, machine, 3)
        await asyncio.sleep(15)

    assert "status 500" in await deploy(cluster, STATUS=500)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("options", "prefix"),
    [
        ({}, ""),
        ({"labels": {"skep.http.port": "8000"}, "OPENS_AFTER": 10}, ""),
        ({"defaults": "0.4.0"}, "no progress for 100 s: "),
        ({"ports": [443, 8000]}, "no progress for 100 s: "),
    ],
)
@simulated(managers=1)
async def test_first_deploy_on_loopback_fails(cluster, options, prefix):
    reason = await deploy(cluster, BIND=LOOPBACK, **options)

    assert reason.startswith(f"{prefix}service site_web: it listens on 127.0.0.1:8000 only")
    assert cluster.list_running() == []


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("options", "min_s", "max_s"),
    [
        ({}, 0, 10),
        ({"BIND": ""}, 0, 10),
        ({"ports": [5678, 8000], "BIND": "127.0.0.1:5678 0.0.0.0:8000"}, 0, 10),
        ({"LOOPBACK_FOR": 40}, 40, 55),
        ({"LOOPBACK_FOR": 70, "container": {"Args": ["mongod"]}}, 70, 95),
    ],
)
@simulated(managers=1)
async def test_first_deploy_waits_only_while_on_loopback(cluster, options, min_s, max_s):
    started_s = asyncio.get_running_loop().time()

    assert await deploy(cluster, **options) == ""
    assert min_s < asyncio.get_running_loop().time() - started_s < max_s


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("defaults", "bind", "wait_s"), [("0.4.0", "", 50), ("0.5.0", "0.0.0.0:5432", 70)]
)
@simulated(managers=1)
async def test_new_database_gets_half_the_deadline_with_old_defaults(
    cluster, defaults, bind, wait_s
):
    database = {"ports": [], "container": DATABASE, "EXPOSES": 5432, "OPENS_AFTER": 70}
    started_s = asyncio.get_running_loop().time()

    assert await deploy(cluster, defaults=defaults, BIND=bind, **database) == ""
    assert wait_s < asyncio.get_running_loop().time() - started_s < wait_s + 15


@simulated(managers=1)
async def test_first_deploy_with_a_short_monitor_waits_for_the_report_on_ports(cluster):
    web = build_service() | {"UpdateConfig": {"Monitor": 10**6}}
    body = {"Spec": {"Name": "site", "Services": [web]}, "Defaults": "0.5.0"}
    await cluster.request("POST", "/stacks/site/deploy", body)

    while True:
        await asyncio.sleep(0.02)
        status = await cluster.request("GET", "/stacks/site")
        if DeployState(status["Revision"]["State"]).is_final:
            break

    assert status["Revision"]["State"] == "deployed"
    assert not status["Services"][0].get("Unproven")


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "options",
    [
        {"OPENS_AFTER": 20},
        {"OPENS_AFTER": 50, "replicas": 2},
        {"OPENS_AFTER": 50, "labels": ROUTED},
        {"LOADS_AFTER": 50, "labels": ROUTED},
        {"OPENS_AFTER": 50, "ports": [8000, 5678]},
    ],
)
@simulated(managers=1)
async def test_first_deploy_waits_for_a_slow_start(cluster, options):
    assert await deploy(cluster, defaults="0.6.0", **options) == ""

    assert is_served(cluster)
    assert not (await cluster.request("GET", "/stacks/site"))["Services"][0]["Unproven"]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (
            {"BIND": HOST_ADDRESS},
            f"service site_web: it listens on {HOST_ADDRESS} only: .*HOSTNAME=0",
        ),
        ({"BIND": ""}, "no progress for 100 s: .* does not listen on port 8000; .*readiness=off"),
        ({"ports": [80]}, "no progress for 100 s: .* listens on port 8000, but not on port 80"),
        ({"ports": [22, 8000], "BIND": "0.0.0.0:22", "labels": ROUTED}, "no .* not on port 8000"),
    ],
)
@simulated(managers=1)
async def test_unreachable_port_fails_a_first_deploy_from_defaults_0_6(cluster, options, reason):
    assert re.match(reason, await deploy(cluster, defaults="0.6.0", **options))

    assert await deploy(cluster, defaults="0.5.0", **options) == ""


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "options",
    [
        {"ports": [8000, 8443]},
        {"ports": [8000, 9100], "BIND": "0.0.0.0:8000 10.9.9.9:9100"},
        {"ports": [5678], "BIND": ""},
        {"ports": [9100], "container": {"Healthcheck": {"Test": ["CMD", "true"]}}},
        {"BIND": "", "labels": {"skep.readiness": "off"}},
    ],
)
@simulated(managers=1)
async def test_first_deploy_does_not_wait_for_an_optional_port(cluster, options):
    started_s = asyncio.get_running_loop().time()

    assert await deploy(cluster, defaults="0.6.0", **options) == ""
    assert asyncio.get_running_loop().time() - started_s < 15


@pytest.mark.slow
@simulated(managers=1)
async def test_existing_service_keeps_its_closed_port_with_new_defaults(cluster):
    await deploy(cluster, BIND="")
    await asyncio.sleep(45)

    assert await deploy(cluster, BIND="", defaults="0.6.0", VERSION=2, replicas=2) == ""


@pytest.mark.slow
@simulated(managers=1)
async def test_standby_replica_holds_a_deploy_only_for_a_while(cluster):
    await deploy(cluster, defaults="0.6.0", OPENS_AFTER=5)
    ((machine, first),) = cluster.list_running()
    deploying = asyncio.create_task(deploy(cluster, defaults="0.6.0", OPENS_AFTER=5, replicas=2))
    await asyncio.sleep(3)
    (standby,) = (c for c in machine.engine.containers.values() if c is not first)
    standby.spec.request.Env.append("BIND=")

    await asyncio.sleep(45)

    assert not deploying.done()
    assert await deploying == ""


@pytest.mark.parametrize(("defaults", "fails"), [("0.5.0", False), ("0.6.0", True)])
@simulated(managers=1)
async def test_release_that_breaks_its_page_off_keeps_the_old_tasks(cluster, defaults, fails):
    assert await deploy(cluster, defaults=defaults) == ""
    await asyncio.sleep(10)
    tasks = cluster.list_running()

    reason = await deploy(cluster, defaults=defaults, TRUNCATES=1)

    assert ("no complete HTTP response" in reason, cluster.list_running() == tasks) == (fails,) * 2


@simulated(managers=1, workers=3)
async def test_task_that_takes_an_aborted_global_canarys_node_waits_until_it_listens(cluster):
    labels = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:pause,100"}

    def build_spec(version):
        service = build_service(labels=labels, order="start-first", OPENS_AFTER=3, VERSION=version)
        return service | {"Mode": {"Global": {}}}

    await cluster.request("POST", "/services/create", build_spec(1))
    await asyncio.sleep(45)
    await update(cluster, "site_web", TaskTemplate=build_spec(2)["TaskTemplate"])
    await asyncio.sleep(20)
    assert (await cluster.request("GET", "/services/site_web/rollout"))["State"] == "paused"

    async with without_outage(cluster):
        await cluster.request("POST", "/services/site_web/rollout/abort")
        await asyncio.sleep(20)

    assert [c.variables["VERSION"] for _, c in cluster.list_running("site_web")] == ["1"] * 4
