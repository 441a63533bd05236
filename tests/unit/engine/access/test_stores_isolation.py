"""One scope's ordinary commands change nothing that another scope sees or can do."""

import json
from urllib.parse import quote

from msgspec.structs import replace

from engine.images.access.views import restrict_images
from engine.images.record import LayerRecord
from skep.api.references import parse_normalized
from tests.fakes.access import build_rights
from tests.fakes.node import IMAGE, LAYER
from tests.fakes.node_api import POLICY

MARKER = "marker"
LABELS = {f"{MARKER}-key": f"{MARKER}-value"}
ANCESTOR = quote(json.dumps({"ancestor": [f"web-{MARKER}:1"]}))
READS = (
    "/containers/json?all=1&size=1",
    f"/containers/json?all=1&filters={ANCESTOR}",
    "/containers/shop-app/json?size=1",
    "/images/json?shared-size=1",
    "/images/busybox/json",
    f"/images/{IMAGE.id}/json",
    f"/images/web-{MARKER}:1/json",
    f"/images/private-{MARKER}:1/json",
    "/volumes",
    "/volumes/shop-data",
    "/networks",
    "/networks/shop-net",
    "/networks/bridge",
    "/system/df?type=container&type=volume&type=image&verbose=1",
    "/events?since=1&until={until_s}",
)


async def run_commands_of_web(api):
    """Put the marker into every name, label, variable and argument."""
    name = f"web-{MARKER}"
    await api.call("alice", f"POST /images/busybox/tag?repo={name}&tag=1")
    store = restrict_images(api.env.images, build_rights(POLICY, "unix:alice"), "create").store
    pulled = [str(parse_normalized(f"private-{MARKER}:1")), "docker.io/library/busybox:latest"]
    private = replace(IMAGE, id="sha256:" + "b" * 64)
    await store.put(private, [LayerRecord(LAYER, LAYER, 1000)], pulled)
    await api.call("alice", "POST /volumes/create", {"Name": name, "Labels": LABELS})
    await api.call("alice", "POST /networks/create", {"Name": name, "Labels": LABELS})
    fields = {"Env": [f"A={MARKER}"], "Cmd": [MARKER], "Labels": LABELS, "Hostname": name}
    await api.run("alice", name, Image=f"{name}:1", HostConfig={"Binds": [f"{name}:/d"]}, **fields)
    await api.call("alice", f"POST /networks/{name}/connect", {"Container": name})
    await api.call("alice", f"POST /containers/{name}/rename?name={name}-2")
    await api.create("alice", f"{name}-stopped", **fields)
    for kind in ("containers", "volumes", "networks", "images"):
        await api.call("alice", f"POST /{kind}/prune")


async def test_commands_of_one_scope_change_no_response_to_another(api):
    await api.call("bob", "POST /volumes/create", {"Name": "shop-data"})
    await api.call("bob", "POST /networks/create", {"Name": "shop-net"})
    await api.create("bob", "shop-app", HostConfig={"Binds": ["shop-data:/data"]})
    api.daemon.machine.clock.advance(7200)

    async def read_as_shop():
        until_s = api.env.clock.now_ns() // 10**9 - 1
        return {
            path: await api.request("bob", f"GET {path.format(until_s=until_s)}") for path in READS
        }

    before = await read_as_shop()
    await run_commands_of_web(api)
    api.daemon.machine.clock.advance(2)

    assert await read_as_shop() == before
    assert [path for path, (status, _) in before.items() if status != 200] == [*READS[6:8]]
    assert MARKER in str(await api.call("alice", "GET /containers/json"))


async def test_commands_of_one_scope_change_no_result_for_another(api):
    await run_commands_of_web(api)

    await api.run("bob", "shop-app")
    prunes = [
        await api.call("bob", f"POST /{kind}/prune")
        for kind in ("containers", "volumes", "networks", "images")
    ]

    container = await api.call("bob", "GET /containers/shop-app/json")
    assert container["Image"] == IMAGE.id
    assert MARKER not in str([container, prunes])
