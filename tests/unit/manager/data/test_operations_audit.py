"""Requests that name no object in their path are recorded in the stacks that they concern."""

import json
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.nodes import NodeState
from skep.process.clock import SystemClock
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import until
from tests.unit.manager.access.samples import POLICY, build_service
from tests.unit.manager.data.listing.world import Swarm


@pytest.fixture
async def swarm(tmp_path):
    async with small_cluster(workers=2) as cluster:
        swarm = Swarm(cluster)
        open_stream = swarm.app.state.open_stream
        swarm.app = ScopedApp(cluster, tmp_path)
        swarm.app.state.open_stream = open_stream
        swarm.app.state.manager_env = SimpleNamespace(clock=SystemClock())
        for node_id in swarm.volumes:
            await swarm.set_node(node_id)
        await swarm.add("w1", "rows", owner="shop", is_home=True)
        await swarm.add("w1", "posts", owner="blog", is_home=True)
        scopes = [replace(scope, Nodes=[]) for scope in POLICY.Scopes]
        await swarm.app.set_policy(replace(POLICY, Scopes=scopes))
        yield swarm
        await swarm.app.recorder.close()


@pytest.fixture
def audit(swarm, tmp_path):
    def read():
        return {line for path in tmp_path.glob("*.jsonl") for line in path.read_text().splitlines()}

    async def send(user, method, target, body=None, fields=("Object", "Stack", "Result")):
        before = read()
        await swarm.app.send(user, method, target, body)
        await until(lambda: read() - before, "a record")  # a response does not wait for a slow disk
        records = map(json.loads, read() - before)
        return sorted(tuple(record[field] for field in fields) for record in records)

    return send


@pytest.mark.parametrize("is_dry_run", [False, True])
async def test_move_of_a_nodes_data_has_a_record_for_each_volume(audit, is_dry_run):
    body = {"FromNodes": ["w1"], "Node": "w2", "DryRun": is_dry_run}

    records = await audit(
        "ann", "POST", "/cluster/volume-moves", body, ("Object", "Stack", "Details")
    )

    assert [(name, stack, details["to"]) for name, stack, details in records] == [
        ("posts", "blog", "host-w2"),
        ("rows", "shop", "host-w2"),
    ]


async def test_drain_after_moves_needs_an_administrator(swarm):
    body = {"FromNodes": ["w1"], "Drain": {}}

    response = await swarm.app.send("bob", "POST", "/cluster/volume-moves", body)

    assert (response.status, b"which a drain needs" in response.body) == (403, True)


async def test_drain_after_moves_is_recorded(audit):
    body = {"FromNodes": ["w1"], "Node": "w2", "Drain": {}}

    records = await audit("ann", "POST", "/cluster/volume-moves", body, ("Object", "Details"))

    assert [details["drain"] for _, details in records] == ["w1", "w1"]


@pytest.mark.parametrize("path", ["/cluster/volume-backups", "/cluster/volume-moves"])
async def test_attempt_of_an_outsider_is_in_the_volumes_stack(audit, path):
    assert await audit("bob", "POST", path, {"Volumes": ["rows"]}) == [("rows", "shop", "failed")]


async def test_failure_for_several_stacks_is_in_none_since_its_error_may_name_any(audit):
    records = await audit("ann", "POST", "/cluster/volume-backups", {"Volumes": ["rows", "posts"]})

    assert records == [("rows, posts", "", "failed")]


async def test_restore_under_another_scopes_name_is_in_that_stack(audit):
    body = {"Volume": "posts", "As": "shop_planted"}

    [(name, stack, _)] = await audit("bob", "POST", "/cluster/volume-restores", body)

    assert (name, stack) == ("shop_planted", "shop")


async def test_cancellation_names_the_operations_volume(swarm, audit):
    await swarm.create("volume_operations", VolumeOperation(id="o", owner="shop", volumes=["rows"]))

    records = await audit("alice", "POST", "/cluster/volume-operations/o/cancel")

    assert records == [("rows", "shop", "succeeded")]


async def test_prune_has_a_record_for_each_removed_copy(swarm, audit):
    await swarm.add("w2", "rows.moved-1", owner="shop", age_days=10)

    records = await audit("alice", "POST", "/cluster/volumes/prune", {})

    assert records == [("rows.moved-1", "shop", "succeeded")]


@pytest.mark.parametrize("method", ["GET", "DELETE"])
async def test_kept_logs_of_another_scopes_stack_are_refused(audit, method):
    records = await audit("bob", method, "/cluster/kept-logs?stack=shop")

    assert records == [("shop", "shop", "refused")]


@pytest.mark.parametrize(
    ("user", "query", "expected"),
    [
        ("alice", "service=shop_gone", ("shop_gone", "shop")),
        ("ann", "service=shop_db", ("shop_db", "shop")),
        ("alice", "all=1", ("", "shop")),
        ("bob", "service=shop_db", ("shop_db", "")),
    ],
)
async def test_deletion_of_kept_logs_is_in_the_stack_that_loses_them(
    swarm, audit, user, query, expected
):
    await swarm.app.request("alice", "POST", "/services/create", build_service("shop_db"))
    for node_id in swarm.volumes:
        await swarm.set_node(node_id, NodeState.DOWN)

    records = await audit(user, "DELETE", f"/cluster/kept-logs?{query}", fields=("Object", "Stack"))

    assert records == [expected]


@pytest.mark.parametrize("query", ["", "stack=shop", "service=shop_db"])
async def test_read_of_the_access_log_is_in_its_services_stack(swarm, audit, query):
    await swarm.app.request("alice", "POST", "/services/create", build_service("shop_db"))
    for node_id in swarm.volumes:
        await swarm.set_node(node_id, NodeState.DOWN)

    records = await audit("alice", "GET", f"/cluster/gateway/logs?{query}", fields=("Stack",))

    assert {*records} == {("shop",)}
