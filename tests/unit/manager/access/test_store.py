"""What a manager's routes show to a restricted user, and what they refuse."""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from msgspec.structs import replace

from manager.state import listing
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, claim_id
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import Rollout, Step
from manager.state.objects.task import Task
from skep.api.access.operation import AccessLevel, Operation
from skep.api.access.table import OPERATIONS
from skep.api.types.auth.access import AccessPolicy, AccessRole, AccessScope, Grant, RoleRule
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import small_cluster

pytestmark = pytest.mark.asyncio

STACKS = ("web", "web2", "web_admin")
PASSWORD = "correct-horse"
DATA = base64.b64encode(PASSWORD.encode()).decode()
POLICY = AccessPolicy(
    Scopes=[
        AccessScope(Name="web", Secrets=["common"], Networks=["proxy"], Ports=["8000-8099"]),
        AccessScope(Name="web2"),
        AccessScope(Name="web_admin"),
    ],
    Roles=[AccessRole(Name="planner", Rules=[RoleRule(Verbs=["update", "use"], Kinds=["*"])])],
    Grants=[
        Grant(User="unix:boss", Role="admin", Scope="*"),
        Grant(User="unix:auditor", Role="viewer", Scope="*"),
        *(
            Grant(User=f"unix:{role}", Role=role, Scope="web")
            for role in ("viewer", "operator", "deployer", "admin", "planner")
        ),
    ],
)
LISTS = (
    "/services?status=true",
    "/tasks",
    '/tasks?filters={"node":["w1"]}',
    '/tasks?filters={"label":["tier=front"]}',
    "/secrets",
    "/configs",
    "/networks",
    "/stacks",
    "/cluster/claims",
    "/cluster/rollouts",
    "/cluster/secrets/usage",
)


def build_service(stack: str, secret_id: str = "") -> dict[str, Any]:
    secrets = [{"SecretID": secret_id, "SecretName": f"{stack}_x", "File": {"Name": "x"}}]
    container = {"Image": "app", "Env": [f"PASSWORD={PASSWORD}"], "Secrets": secrets}
    return {
        "Name": f"{stack}_x",
        "Labels": {NAMESPACE_LABEL: stack, "tier": "front", "db.password": PASSWORD},
        "TaskTemplate": {"ContainerSpec": container if secret_id else {**container, "Secrets": []}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8000 + len(stack)}]},
    }


def add_derived_objects(tx: Transaction) -> None:
    for service in tx.services:
        name, template = service.spec.Name, service.spec.TaskTemplate
        tx.tasks.create(
            Task(
                id=f"task-{name}",
                service_id=service.id,
                service_name=name,
                service_labels=service.spec.Labels,
                spec=template,
                node_id="w1",
            )
        )
        tx.claims.create(
            Claim(
                id=claim_id(name, 1),
                service_name=name,
                slot=1,
                node_id="n1",
                owner=get_owner(service),
            )
        )


@pytest_asyncio.fixture
async def app() -> AsyncIterator[ScopedApp]:
    """Yield a cluster with an object `STACK_x` of each kind in each stack, and shared objects."""
    async with small_cluster(workers=1) as cluster:
        app = ScopedApp(cluster)
        await app.set_policy(POLICY)
        for name in ("common", "private"):
            await app.request("boss", "POST", "/secrets/create", {"Name": name, "Data": DATA})
        await app.request("boss", "POST", "/networks/create", {"Name": "proxy"})
        common_id = (await app.request("boss", "GET", "/secrets/common"))["ID"]
        for stack in STACKS:
            named = {"Name": f"{stack}_x", "Labels": {NAMESPACE_LABEL: stack}}
            await app.request("boss", "POST", "/networks/create", named)
            await app.request("boss", "POST", "/configs/create", {**named, "Data": DATA})
            secret = await app.request("boss", "POST", "/secrets/create", {**named, "Data": DATA})
            spec = build_service(stack, secret["ID"])
            spec["TaskTemplate"]["ContainerSpec"]["Secrets"].append(
                {"SecretID": common_id, "SecretName": "common", "File": {"Name": "common"}}
            )
            await app.request("boss", "POST", "/services/create", spec)
        await cluster.store.update(add_derived_objects)
        yield app


def list_targets(stack: str) -> list[tuple[Operation, str]]:
    """Return each operation of a manager on one object, with a path to an object of the stack."""
    refs = {"tasks": f"task-{stack}_x", "stacks": stack, "cluster": f"{stack}_x.1"}
    rows = [row for row in OPERATIONS if row.is_forwarded and row.level is AccessLevel.TARGET]
    targets = []
    for row in rows:
        ref = refs.get(row.path.split("/")[1], f"{stack}_x")
        targets.append(
            (row, row.path.format(id=ref, name=ref, number=1, verb="abort", variable="KEY"))
        )
    return targets


@pytest.mark.parametrize("stack", ["web2", "web_admin"])
async def test_grant_for_web_gives_nothing_on_similar_names(app: ScopedApp, stack: str) -> None:
    requests = [(row.method, path) for row, path in list_targets(stack)]
    requests += [("GET", f"/networks/{stack}_x"), ("DELETE", f"/networks/{stack}_x")]
    assert len(requests) > 35

    for method, path in requests:
        response = await app.send("admin", method, path, {})
        assert (path, response.status) == (path, 403)
        assert b"lacks the right" in response.body


async def test_lists_hold_only_the_scopes_objects(app: ScopedApp) -> None:
    def add_rollouts(tx: Transaction) -> None:
        for service in tx.services:
            tx.rollouts.create(Rollout(id=service.id, stable=1, canary=1, steps=[Step(100)]))

    await app.store.update(add_rollouts)

    for target in LISTS:
        text = json.dumps(await app.request("deployer", "GET", target))
        assert "web_x" in text, target
        assert [name for name in ("web2", "web_admin", "private") if name in text] == [], target
        assert "web2" in json.dumps(await app.request("boss", "GET", target)), target


@pytest.mark.parametrize("kind", ["tasks", "services", "secrets", "configs", "networks"])
async def test_pages_have_only_the_visible_objects(
    app: ScopedApp, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole = await app.request("deployer", "GET", f"/{kind}")
    monkeypatch.setattr(listing, "_MAX_SORTED_ROWS", 0)

    page = await app.send("deployer", "GET", f"/{kind}?limit={len(whole)}")

    assert json.loads(page.body) == whole
    assert b"skep-continue" not in dict(page.headers)


async def test_grant_in_the_whole_cluster_lists_all_stacks(app: ScopedApp) -> None:
    assert len(await app.request("auditor", "GET", "/services")) == len(STACKS)


async def test_filter_does_not_find_a_service_of_another_scope(app: ScopedApp) -> None:
    response = await app.send("viewer", "GET", '/tasks?filters={"service":["web2_x"]}')

    assert response.status == 404


async def test_shared_object_can_be_inspected_but_not_changed(app: ScopedApp) -> None:
    requests = [
        ("GET", "/secrets/common"),
        ("GET", "/networks/proxy"),
        ("GET", "/secrets/private"),
        ("POST", "/secrets/common/rotate"),
        ("DELETE", "/networks/proxy"),
    ]

    statuses = [(await app.send("deployer", *request, {})).status for request in requests]

    assert statuses == [200, 200, 403, 403, 403]
    uses = await app.request("deployer", "GET", "/secrets/common/usage")
    assert {use["Service"] for use in uses} == {"web_x"}


@pytest.mark.parametrize("name", ["operator", "auditor"])
async def test_values_need_the_right_reveal(app: ScopedApp, name: str) -> None:
    targets = ["/services", "/services/web_x", "/services/web_x/revisions", "/tasks"]

    for target in (*targets, "/tasks/task-web_x", "/configs", "/configs/web_x"):
        hidden, shown = [(await app.send(u, "GET", target)).body for u in (name, "deployer")]
        secret = (DATA if "configs" in target else PASSWORD).encode()
        assert b"web_x" in hidden, target
        assert (target, secret in hidden, secret in shown) == (target, False, True)


async def test_operator_scales_and_restarts_with_the_inspected_spec(app: ScopedApp) -> None:
    before = app.store.view().services.find(name="web_x")
    assert before is not None
    service = await app.request("operator", "GET", "/services/web_x")
    service["Spec"]["Mode"] = {"Replicated": {"Replicas": 3}}
    service["Spec"]["TaskTemplate"]["ForceUpdate"] = 1
    target = f"/services/web_x/update?version={service['Version']['Index']}"

    await app.request("operator", "POST", target, service["Spec"])

    after = app.store.view().services.require(before.id).spec
    assert after.TaskTemplate == replace(before.spec.TaskTemplate, ForceUpdate=1)
    assert after.Labels == before.spec.Labels
    inspected = await app.request("operator", "GET", "/services/web_x")
    assert "PreviousSpec" in inspected
    assert PASSWORD not in json.dumps(inspected)


async def test_plan_hides_values_without_the_right_reveal(app: ScopedApp) -> None:
    service = build_service("web")
    service["TaskTemplate"]["ContainerSpec"]["Env"] = ["PASSWORD=new"]
    service["Labels"]["db.password"] = "new"
    request = {"Spec": {"Name": "web", "Services": [service]}}

    hidden, shown = [
        json.dumps(await app.request(name, "POST", "/stacks/web/plan", request))
        for name in ("planner", "deployer")
    ]

    assert "Env.PASSWORD" in hidden
    assert (PASSWORD in hidden, PASSWORD in shown) == (False, True)


@pytest.mark.parametrize("name", ["web2_x", "common"])
async def test_plan_does_not_compare_data_with_a_foreign_secret(app: ScopedApp, name: str) -> None:
    stack = {"Name": "web", "Services": [build_service("web")]}

    responses = [
        await app.send("deployer", "POST", "/stacks/web/plan", {"Spec": spec})
        for data in (DATA, "d3Jvbmc=")
        for spec in [{**stack, "Secrets": [{"Name": name, "Data": data}]}]
    ]

    assert responses[0] == responses[1]
    assert responses[0].status == 403


async def test_conflict_does_not_name_a_service_of_another_scope(app: ScopedApp) -> None:
    spec = {**build_service("web2"), "Name": "web_y", "Labels": {}}
    stack = {"Spec": {"Name": "web", "Services": [spec]}}

    for target, content in [
        ("/services/create", spec),
        ("/stacks/web/plan", stack),
        ("/stacks/web/deploy", stack),
    ]:
        body = (await app.send("deployer", "POST", target, content)).body
        assert b"port '8004' is already in use by a service of another scope as" in body


async def test_only_administrators_see_join_tokens(app: ScopedApp) -> None:
    bodies = [(await app.send(name, "GET", "/swarm")).body for name in ("admin", "boss")]

    assert [(b'"ID":"c1"' in body, b"SWMTKN" in body) for body in bodies] == [
        (True, False),
        (True, True),
    ]


async def test_new_version_keeps_the_owner_when_an_administrator_rotates(app: ScopedApp) -> None:
    await app.request("deployer", "POST", "/secrets/create", {"Name": "key", "Data": DATA})

    await app.request("boss", "POST", "/secrets/key/rotate", {"Data": "bmV3"})

    assert len(await app.request("deployer", "GET", "/secrets/key/versions")) == 2
    assert (await app.request("deployer", "GET", "/secrets/key"))["Spec"]["Labels"] == {}


async def test_own_version_of_a_foreign_name_gives_no_access_to_it(app: ScopedApp) -> None:
    labels = {NAMESPACE_LABEL: "web", "skep.version-of": "private"}
    spec = {"Name": "private.1", "Labels": labels, "Data": DATA}
    await app.request("boss", "POST", "/secrets/create", spec)

    response = await app.send("deployer", "POST", "/secrets/private.1/plan", {"Data": DATA})

    assert response.status == 403


async def test_user_with_two_roles_sees_only_the_values_of_the_deployed_scope(
    app: ScopedApp,
) -> None:
    grant = Grant(User="unix:auditor", Role="deployer", Scope="web")
    await app.request("boss", "POST", "/cluster/access/grants/create", grant)

    for path in ("/services", "/tasks"):
        texts = map(json.dumps, await app.request("auditor", "GET", path))
        assert sorted(PASSWORD in text for text in texts) == [False, False, True], path
    configs = await app.request("auditor", "GET", "/configs")
    assert [config["Spec"]["Name"] for config in configs if "Data" in config["Spec"]] == ["web_x"]
