"""The events and the disk usage that a restricted user sees."""

from functools import partial

from engine.events.stream import read_batch
from engine.system_views import redact_event
from tests.fakes.access import build_rights
from tests.fakes.node_api import POLICY

PRESENT_TO_VERA = partial(redact_event, build_rights(POLICY, "unix:vera"))


async def run_containers(api):
    for user, name in (("alice", "app"), ("bob", "db"), ("root", "tool")):
        await api.run(user, name, HostConfig={"Binds": [f"{name}-data:/data"]})


async def test_past_and_live_events_are_those_of_the_users_scopes(api):
    subscription = api.env.events.subscribe(PRESENT_TO_VERA)
    await run_containers(api)
    api.env.events.publish("daemon", "reload", "engine", {})
    api.env.events.publish("service", "create", "id", {"name": "shop_db"}, "shop", scope="swarm")
    api.env.events.publish("node", "update", "id", {"name": "node-1"}, scope="swarm")
    api.daemon.machine.clock.advance(2)
    until_s = api.env.clock.now_ns() // 10**9

    past = await api.call("vera", f"GET /events?since=1&until={until_s}")

    actors = [event["Actor"] for event in past]
    names = {actor["Attributes"].get("name", actor["ID"]) for actor in actors}
    assert names == {"app", "app-data", "web.bridge", "node-1"}
    assert [event.timeNano for event in await subscription.next()] == [
        event["timeNano"] for event in past
    ]


async def test_batches_for_managers_are_filtered(api):
    await run_containers(api)

    batch = read_batch(api.env.events, 0, include_execs=True, check=PRESENT_TO_VERA)

    assert {event.Actor.Attributes["name"] for event in batch.Events} == {"app"}


async def test_disk_usage_has_only_the_users_objects(api):
    await run_containers(api)

    usage = await api.call("vera", "GET /system/df?type=container&type=volume")

    assert [row["Names"] for row in usage["Containers"]] == [["/app"]]
    assert [row["Name"] for row in usage["Volumes"]] == ["app-data"]
