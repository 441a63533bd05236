"""A manager's audit records describe the change that a request has made."""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from manager.access.core.audit_states import describe_writes
from manager.state.core.tables import NODES
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.access.samples import BLOG, POLICY, build_service

SECRET = "hunter2"
DATA = base64.b64encode(SECRET.encode()).decode()


class AuditedApp(ScopedApp):
    """Reads its records back, and checks that they hold no secret."""

    directory: Path

    def read_last(self, series: str = "requests") -> dict[str, Any]:
        [path] = self.directory.glob(f"manager-{series}-*.jsonl")
        text = path.read_text()
        assert (SECRET in text, DATA in text) == (False, False)
        return json.loads(text.splitlines()[-1])

    async def update(self, user: str, path: str, **fields: Any) -> int:
        current = await self.request("ann", "GET", path)
        target = f"{path}/update?version={current['Version']['Index']}"
        return (await self.send(user, "POST", target, current["Spec"] | fields)).status


async def create_secret(app: AuditedApp) -> list[dict[str, Any]]:
    created = await app.request(
        "alice", "POST", "/secrets/create", {"Name": "shop_v", "Data": DATA}
    )
    file = {"Name": "v", "UID": "0", "GID": "0", "Mode": 0o400}
    return [{"SecretID": created["ID"], "SecretName": "shop_v", "File": file}]


@pytest.fixture
async def app(tmp_path: Path) -> AsyncIterator[AuditedApp]:
    async with small_cluster(workers=1) as cluster:
        audited = AuditedApp(cluster, tmp_path)
        audited.directory = tmp_path
        await audited.set_policy(POLICY)
        await audited.request("alice", "POST", "/services/create", build_service("shop_db"))
        yield audited
        await audited.recorder.close()


async def test_update_of_a_service_has_paths_references_and_revision(app: AuditedApp) -> None:
    mounts = [{"Type": "bind", "Source": "/etc", "Target": "/host"}]
    spec = build_service(
        "shop_db", Env=[f"A={SECRET}"], Secrets=await create_secret(app), Mounts=mounts
    )
    ports = {"Ports": [{"TargetPort": 80, "PublishedPort": 8002}]}

    await app.update("alice", "/services/shop_db", **spec, EndpointSpec=ports)
    added = app.read_last()["Details"]
    await app.update("alice", "/services/shop_db", **build_service("shop_db"), EndpointSpec=None)
    removed = app.read_last()["Details"]

    references = ["host-path:/etc", "port:8002/tcp", "secret:shop_v"]
    assert "+TaskTemplate.ContainerSpec.Env.A" in added.pop("changed")
    assert "-TaskTemplate.ContainerSpec.Env.A" in removed.pop("changed")
    common = {"image": "web:1", "replicas": 1, "entitlements": ["host-paths"]}
    assert added == {**common, "references_added": references, "revision": 2}
    assert removed == {**common, "references_removed": references, "revision": 3}


async def test_scaling_has_one_path_and_no_revision(app: AuditedApp) -> None:
    await app.update("alice", "/services/shop_db", Mode={"Replicated": {"Replicas": 3}})

    details = {"image": "web:1", "replicas": 3, "changed": ["Mode.Replicated.Replicas"]}
    assert app.read_last()["Details"] == details


async def test_refused_change_is_not_described_as_made(app: AuditedApp) -> None:
    spec = build_service("shop_db", CapabilityAdd=["SYS_ADMIN"])

    assert await app.update("alice", "/services/shop_db", **spec) == 403
    assert app.read_last("refusals")["Details"] == {"image": "web:1", "replicas": 1}


async def test_node_is_named_with_the_scope_that_it_joins(app: AuditedApp) -> None:
    def name_node(tx: Any) -> None:
        node = tx.nodes.require("w1")
        tx.nodes.update(replace(node, description=replace(node.description, Hostname="node3")))

    await app.store.update(name_node)

    await app.update("ann", "/nodes/w1", Labels={"team": "blog"})

    record = app.read_last()
    assert (record["Object"], record["ObjectID"]) == ("node3", "w1")
    assert record["Details"] == {
        "role": "worker",
        "availability": "active",
        "changed": ["+Labels.team"],
        "references_added": ["scope:blog"],
    }


async def test_removed_node_is_not_recorded_as_a_change_of_its_scopes(app: AuditedApp) -> None:
    view = app.store.view()

    (change,) = describe_writes(view, [(NODES, view.nodes.require("w1"), None)])

    assert (change.sign, change.removed) == ("-", [])


async def test_label_of_the_cluster_is_recorded_without_its_value(app: AuditedApp) -> None:
    await app.update("ann", "/swarm", Labels={"skep.vault.address": f"https://{SECRET}.test"})

    assert "+Labels.skep.vault.address" in app.read_last()["Details"]["changed"]


async def test_wider_policy_differs_from_a_narrower_one(app: AuditedApp) -> None:
    wider = replace(POLICY, Scopes=[POLICY.Scopes[0], replace(BLOG, HostPaths=["/etc"])])

    await app.request("ann", "POST", "/cluster/access", wider)
    added = app.read_last()["Details"]
    await app.request("ann", "POST", "/cluster/access", POLICY)
    removed = app.read_last()["Details"]

    line, entries = ["~ scope blog: host-paths"], ["scope blog: host-paths /etc"]
    path = "Scopes.blog.HostPaths"
    assert added == {"changes": line, "changed": [f"+{path}"], "references_added": entries}
    assert removed == {"changes": line, "changed": [f"-{path}"], "references_removed": entries}


async def test_deploy_names_each_object_and_a_plan_none(app: AuditedApp) -> None:
    mounts = [{"Type": "volume", "Source": "shop_data", "Target": "/data"}]
    services = [build_service("shop_db", Env=["A=1"]), build_service("shop_web", Mounts=mounts)]

    await app.request(
        "alice", "POST", "/stacks/shop/plan", {"Spec": {"Name": "shop", "Services": services}}
    )
    planned = app.read_last()["Details"]
    await app.request(
        "alice", "POST", "/stacks/shop/deploy", {"Spec": {"Name": "shop", "Services": services}}
    )
    deployed = app.read_last()["Details"]

    assert planned == {"dry_run": True, "images": ["web:1"]}
    assert {*deployed["changed"]} == {
        "service shop_db: +TaskTemplate.ContainerSpec.Env.A",
        "+service shop_web",
    }
    assert deployed["references_added"] == ["service shop_web: volume:shop_data"]


async def test_rotation_does_not_name_the_service_of_another_stack(app: AuditedApp) -> None:
    secrets = await create_secret(app)
    for name in ("shop_web", "blog_web"):
        await app.request("ann", "POST", "/services/create", build_service(name, Secrets=secrets))

    await app.request("ann", "POST", "/secrets/shop_v/rotate", {"Data": "eA=="})

    assert {*app.read_last()["Details"]["changed"]} == {
        "service shop_web: TaskTemplate.ContainerSpec.Secrets[shop_v].SecretID",
        "a service of another stack",
    }


@pytest.mark.parametrize("user", ["bob", "nobody"])
@pytest.mark.parametrize(
    ("query", "name"),
    [
        ("services?ref=shop_db", "shop_db"),
        ("stacks?ref=shop", "shop"),
        ("secrets?ref=shop_v", "shop_v"),
        ("tasks?secret=shop_v", "shop_v"),
    ],
)
async def test_refusal_of_a_reference_has_its_object_and_stack(
    app: AuditedApp, user: str, query: str, name: str
) -> None:
    await create_secret(app)

    assert (await app.send(user, "GET", f"/cluster/summary/{query}")).status == 403

    record = app.read_last("refusals")
    assert (record["Object"], record["Stack"]) == (name, "shop")


async def test_dry_run_of_a_move_is_marked_and_names_its_volume(app: AuditedApp) -> None:
    await app.send("ann", "POST", "/cluster/volume-moves", {"Volumes": ["rows"], "DryRun": True})

    record = app.read_last()
    assert (record["Object"], record["Details"]) == ("rows", {"dry_run": True})
