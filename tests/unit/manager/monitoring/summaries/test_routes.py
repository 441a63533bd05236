"""Summaries over HTTP: order, search, filters, totals, and the rights of restricted users."""

from __future__ import annotations

import base64
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from manager.access.source import StoreAccessSource
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.state.queries.node_status import mark_down
from skep.api.access.control import AccessControl
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.types.auth.access import AccessPolicy, AccessRole, AccessScope, Grant, RoleRule
from skep.api.types.cluster_networks import Endpoint, PortConfig
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.process.clock import SystemClock
from tests.fakes.manager_app import ManagerApp, create_test_app
from tests.fakes.service_cluster import service_cluster
from tests.fakes.small_cluster import manager_node, worker_node
from tests.support.api_harness import DATA, ApiHarness
from tests.unit.manager.rollouts.results import advance_to_gate

POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop"), AccessScope(Name="bank")],
    Roles=[AccessRole(Name="lister", Rules=[RoleRule(Verbs=["list"], Kinds=["*"])])],
    Grants=[
        Grant(User=f"cert:{role}", Role=role, Scope="shop")
        for role in ("viewer", "deployer", "lister")
    ],
)


async def create_stack(api: ApiHarness, stack: str) -> str:
    """Create a service with a certificate as its secret; return the service's id."""
    labels, name = {NAMESPACE_LABEL: stack}, f"{stack}_key"
    pem = api.cluster.store.view().clusters.require("c1").root.certificate
    data = base64.b64encode(pem.encode()).decode()
    secret_id = await api.create("secrets", {"Name": name, "Labels": labels, "Data": data})
    file = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o400}
    secrets = [{"SecretID": secret_id, "SecretName": name, "File": file}]
    template = {
        "ContainerSpec": {"Image": f"{stack}/nginx@sha256:{'7' * 64}", "Secrets": secrets},
        "Resources": {"Reservations": {"NanoCPUs": 10**8}},
    }
    spec = {"Name": f"{stack}_web", "Labels": labels, "TaskTemplate": template}
    return await api.create("services", {**spec, "Mode": {"Replicated": {"Replicas": 3}}})


@pytest.fixture(autouse=True)
async def populate(api: ApiHarness) -> None:
    shop, bank = await create_stack(api, "shop"), await create_stack(api, "bank")
    failed = TaskStatus(State=TaskState.FAILED, Err="Out of memory")
    await api.create_task(shop, 2, id="failed", status=failed, desired_state=TaskState.SHUTDOWN)
    api.cluster.now_ns += 10**9
    pending = TaskStatus(State=TaskState.PENDING, Err="no suitable node")
    await api.create_task(shop, 3, status=pending, node_id="")
    await api.create_task(shop, 10, node_id="w2")
    await api.create_task(shop, 2)
    await api.create_task(bank, 1)


async def list_column(api: ApiHarness, target: str, field: str = "Name") -> list[Any]:
    return [row[field] for row in (await api.app.get(f"/cluster/summary/{target}"))["Items"]]


async def get_as(api: ApiHarness, user: str, target: str) -> tuple[int, Any]:
    source = StoreAccessSource()
    store = source.store = api.cluster.store
    if source.get_policy() is None:
        settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=POLICY)
        await store.update(lambda tx: tx.access_settings.create(settings))
    control = AccessControl(PolicyEnforcer(source, source.find_owner))
    app = create_test_app(api.cluster.env, access=control)
    app.state.manager_env = SimpleNamespace(clock=SystemClock())
    path, _, query = f"/cluster/summary{target}".partition("?")
    principal = Principal(kind=PrincipalKind.CERTIFICATE, name=user)
    response = await serve_local(app, ApiRequest("GET", path, query.encode(), (), b"", principal))
    return response.status, msgspec.json.decode(response.body)


@pytest.mark.parametrize(
    ("query", "ids", "total"),
    [
        ("", "task1 task2 failed task3 task10", 5),
        ("offset=1&limit=2", "task2 failed", 5),
        (f"offset={2**63 - 1}", "", 5),
        ("service=shop_web&state=current", "task2 task3 task10", 3),
        ("state=problems", "task3 failed", 2),
        ("stack=bank", "task1", 1),
        ("stack=bank&service=shop_web", "", 0),
        ("node=host-w1&secret=shop_key", "task2 failed", 2),
        ("search=WEB.1&offset=1", "task10", 2),
        ("search=out+of", "failed", 1),
        ("search=host-w2", "task10", 1),
        ("search=bank/nginx", "task1", 1),
        ("search=777", "", 0),
        ("ref=fail", "failed", 1),
    ],
)
async def test_tasks_are_selected_sorted_and_paged(
    api: ApiHarness, query: str, ids: str, total: int
) -> None:
    page = await api.app.get(f"/cluster/summary/tasks?{query}")

    assert ([task["ID"] for task in page["Items"]], page["Total"]) == (ids.split(), total)


async def test_bad_parameters_and_unknown_objects_are_errors(api: ApiHarness) -> None:
    invalid = ("limit=0", "limit=501", "offset=-1", "offset=x", "state=current")
    expected = {
        **{f"nodes?{query}": 400 for query in invalid},
        **{f"{kind}s?ref=no-such": 404 for kind in ("stack", "service", "task", "node", "secret")},
        **{f"tasks?{kind}=no-such": 404 for kind in ("service", "node", "secret")},
    }

    actual = {t: (await api.expect_error("GET", f"/cluster/summary/{t}"))[0] for t in expected}

    assert actual == expected


async def test_task_without_a_timestamp_shows_its_creation(api: ApiHarness) -> None:
    task = await api.app.get("/tasks/task3")

    assert await list_column(api, "tasks?ref=task3", "Since") == [task["CreatedAt"]]


async def test_down_node_changes_counts_and_problems(api: ApiHarness) -> None:
    assert await list_column(api, "services", "RunningTasks") == [1, 2]

    await api.cluster.change_node("w2", mark_down)

    assert await list_column(api, "services?stack=shop", "RunningTasks") == [1]
    assert await list_column(api, "stacks", "RunningTasks") == [1, 1]
    assert await list_column(api, "nodes", "RunningTasks") == [0, 2, 0]
    assert await list_column(api, "nodes?state=problems") == ["host-w2"]
    assert await list_column(api, "tasks?state=problems&node=w2", "State") == ["pending"]


async def test_stack_status_is_the_same_with_the_index(api: ApiHarness) -> None:
    without_index = await api.app.get("/stacks/shop")

    await list_column(api, "stacks")

    assert await api.app.get("/stacks/shop") == without_index


async def test_nodes_are_in_natural_order_after_the_managers(api: ApiHarness) -> None:
    await api.cluster.store.update(lambda tx: tx.nodes.create(worker_node(10)))
    description = replace(manager_node(1).description, Hostname="zeta")
    await api.cluster.change_node("m1", lambda node: replace(node, description=description))

    assert await list_column(api, "nodes") == ["zeta", "host-w1", "host-w2", "host-w10"]
    assert await list_column(api, "nodes?search=10.0.0.", "ManagerStatus") == ["leader"]


async def test_rotated_secret_has_one_row_and_tasks_keep_their_version(api: ApiHarness) -> None:
    (old_id,) = await list_column(api, "secrets?search=SHOP", "ID")

    await api.app.request("POST", "/secrets/shop_key/rotate", {"Data": DATA})

    assert await list_column(api, "secrets", "Version") == [1, 2]
    assert await list_column(api, "secrets", "Services") == [1, 1]
    assert await list_column(api, f"secrets?ref={old_id}") == ["shop_key"]
    assert await list_column(api, "tasks?secret=shop_key", "SecretVersion") == [1] * 4


async def test_current_tasks_of_a_job_are_those_of_its_latest_run(api: ApiHarness) -> None:
    spec = {"Name": "job", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
    job = await api.create("services", {**spec, "Mode": {"ReplicatedJob": {}}})
    run = api.cluster.store.view().services.require(job).job.iteration
    done = {"status": TaskStatus(State=TaskState.COMPLETE), "desired_state": TaskState.COMPLETE}
    await api.create_task(job, 1, id="earlier", job_iteration=run - 1, **done)
    await api.create_task(job, 1, id="latest", job_iteration=run, **done)

    assert await list_column(api, "tasks?service=job&state=current", "ID") == ["latest"]
    assert await list_column(api, "services?ref=job", "DesiredTasks") == [0]


async def test_rollout_shows_its_state_and_sides() -> None:
    async with service_cluster() as cluster:
        await advance_to_gate(cluster)
        app = ManagerApp(cluster.cluster)

        (service,) = (await app.get("/cluster/summary/services"))["Items"]
        tasks = (await app.get("/cluster/summary/tasks"))["Items"]

    assert (service["RolloutState"], service["Revision"]) == ("paused", 2)
    sides = {(task["Side"], task["Image"] == service["Image"]) for task in tasks}
    assert sides == {("canary", True), ("stable", False)}


@pytest.mark.parametrize(("user", "secrets"), [("viewer", []), ("deployer", ["shop_key"])])
async def test_totals_cover_the_users_scope_and_rights(
    api: ApiHarness, user: str, secrets: list[str]
) -> None:
    _, summary = await get_as(api, user, "")

    counts = [summary[key] for key in ("ReadyNodes", "Services", "RunningTasks", "DesiredTasks")]
    assert (counts, summary["Reservation"]["NanoCPUs"]) == ([3, 1, 2, 3], 2 * 10**8)
    assert [c["Name"] for c in summary["Certificates"] if c["Kind"] == "secret"] == secrets


async def test_lists_omit_other_scopes(api: ApiHarness) -> None:
    expected = {"/stacks": 1, "/services": 1, "/secrets": 1, "/tasks": 4, "/tasks?node=w1": 2}
    expected |= {"/tasks?search=bank": 0, "/tasks?stack=bank": 0, "/tasks?secret=shop_key": 4}

    assert {t: (await get_as(api, "deployer", t))[1]["Total"] for t in expected} == expected
    assert (await get_as(api, "viewer", "/nodes?ref=w1"))[1]["Items"][0]["RunningTasks"] == 1


@pytest.mark.parametrize(
    ("user", "target", "kind"),
    [
        ("deployer", "/stacks?ref=bank", "stack"),
        ("deployer", "/services?ref=bank_web", "service"),
        ("deployer", "/tasks?ref=task1", "task"),
        ("deployer", "/secrets?ref=bank_key", "secret"),
        ("deployer", "/tasks?secret=bank_key", "secret"),
        ("viewer", "/tasks?secret=shop_key", "secret"),
        ("viewer", "/tasks?secret=no-such", "secret"),
        ("lister", "/nodes?ref=w1", "node"),
    ],
)
async def test_reference_needs_the_right_to_inspect(
    api: ApiHarness, user: str, target: str, kind: str
) -> None:
    status, body = await get_as(api, user, target)

    assert (status, f"lacks the right 'inspect {kind}'" in body["message"]) == (403, True)


async def test_service_has_the_addresses_of_its_hosts_and_its_http_port(api: ApiHarness) -> None:
    labels = {
        "skep.http.port": "80",
        "skep.http.host": "example.com/api",
        "skep.http.preview-host": "preview.example.com",
    }
    spec = {"Name": "site", "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}}
    service_id = await api.create("services", spec)
    ports = [PortConfig(Protocol="tcp", TargetPort=n, PublishedPort=8000 + n) for n in (22, 80)]
    await api.cluster.store.update(
        lambda tx: tx.services.update(
            replace(tx.services.require(service_id), endpoint=Endpoint(Ports=ports))
        )
    )
    await api.cluster.change_node(
        "w2", lambda node: replace(node, status=replace(node.status, Addr="fd00::2"))
    )
    assert await list_column(api, "services?ref=site", "Addresses") == [["http://example.com/api"]]

    await api.create_task(service_id, 20, node_id="w2")

    addresses = ["http://example.com/api", "http://[fd00::2]:8080"]
    assert await list_column(api, "services", "Addresses") == [[], [], addresses]


async def test_restarts_count_once_for_each_slot(api: ApiHarness) -> None:
    [bank] = await list_column(api, "services?stack=bank", "ID")
    failed = {"status": TaskStatus(State=TaskState.FAILED), "desired_state": TaskState.SHUTDOWN}
    await api.create_task(bank, 20, id="ended", attempt=2, **failed)
    await api.create_task(bank, 20, attempt=3)
    await api.create_task(bank, 21, attempt=1)

    assert await list_column(api, "services", "Restarts") == [4, 0]


async def test_job_has_its_schedule_in_words_and_its_runs_newest_first(api: ApiHarness) -> None:
    labels = {"skep.schedule": "0 3 * * *", "skep.schedule.timezone": "Europe/Berlin"}
    template = {"ContainerSpec": {"Image": "busybox"}, "RestartPolicy": {"Condition": "none"}}
    spec = {"Name": "job", "Labels": labels, "TaskTemplate": template}
    job_id = await api.create("services", {**spec, "Mode": {"ReplicatedJob": {}}})
    [job] = await list_column(api, "services?ref=job", "Job")
    assert (job["Schedule"], job["State"]) == ("At 03:00 every day (Europe/Berlin)", "")
    assert job["NextRunAt"] == (await api.app.get("/services/job"))["JobStatus"]["NextExecution"]

    run = (await api.app.request("POST", "/services/job/job-run"))[1]["Iteration"]
    done = {"status": TaskStatus(State=TaskState.COMPLETE), "desired_state": TaskState.COMPLETE}
    await api.create_task(job_id, 1, id="earlier", job_iteration=run - 1, **done)
    api.cluster.now_ns += 10**9
    status = TaskStatus(State=TaskState.FAILED, ContainerStatus=ContainerStatus(ExitCode=3))
    await api.create_task(
        job_id, 2, id="latest", job_iteration=run, status=status, desired_state=TaskState.SHUTDOWN
    )

    tasks = (await api.app.get("/cluster/summary/tasks?service=job&sort=newest"))["Items"]
    assert [(task["Run"], task["ExitCode"]) for task in tasks] == [(run, 3), (run - 1, 0)]
    assert (await list_column(api, "services?ref=job", "Job"))[0]["State"] == "failed"


async def test_single_service_has_its_update_policy_with_the_defaults(api: ApiHarness) -> None:
    [policy] = await list_column(api, "services?ref=shop_web", "UpdatePolicy")

    assert [policy[key] for key in ("Parallelism", "Order", "FailureAction")] == [
        1,
        "stop-first",
        "pause",
    ]
    assert await list_column(api, "services", "UpdatePolicy") == [None, None]
