"""The volume routes, on fakes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote

import pytest

from engine.events.bus import EventBus
from engine.routes import volumes
from engine.volumes.env import VolumesEnv
from engine.volumes.mount import acquire
from engine.volumes.store import VolumeStore
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from tests.api.served import Client, serve
from tests.fakes.clock import FakeClock
from tests.fakes.container_io import ContainerHarness
from tests.fakes.pinned_paths import FakePinnedPaths
from tests.fakes.records import FakeRecords
from tests.fakes.volume_disk import FakeVolumeDisk


@pytest.fixture
def env() -> VolumesEnv:
    """Return an engine without volumes."""
    clock = FakeClock()
    return VolumesEnv(
        VolumeStore(FakeRecords()), FakeVolumeDisk(), EventBus(clock), clock, FakePinnedPaths()
    )


@pytest.fixture
async def client(env: VolumesEnv, tmp_path: Path) -> AsyncIterator[Client]:
    """Return a client of the volume routes."""
    app = Api(ALLOW_ALL)
    app.state.volumes_env = env
    app.state.containers_env = ContainerHarness(tmp_path).env  # for the compatibility level
    app.include_router(volumes.router)
    async with serve(app, tmp_path / "api.sock") as connected:
        yield connected


async def test_created_volume_has_the_shape_of_the_api(client: Client) -> None:
    reply = await client.post_json(
        "/v1.56/volumes/create", b'{"Name": "data", "Labels": {"tier": "db"}, "DriverOpts": {}}'
    )

    assert reply.status == 201
    assert reply.json() == {
        "CreatedAt": "2023-11-14T22:13:20Z",
        "Driver": "local",
        "Labels": {"tier": "db"},
        "Mountpoint": "/data/volumes/data/_data",
        "Name": "data",
        "Options": None,
        "Scope": "local",
    }
    assert reply.json() == (await client.request("GET", "/volumes/data")).json()


async def test_nulls_mean_absent(client: Client) -> None:
    reply = await client.post_json(
        "/volumes/create", b'{"Name": null, "Driver": null, "DriverOpts": null, "Labels": null}'
    )

    assert reply.status == 201
    assert len(reply.json()["Name"]) == 64


async def test_list_without_volumes_is_empty(client: Client) -> None:
    assert (await client.request("GET", "/volumes")).json() == {"Volumes": [], "Warnings": None}


@pytest.mark.parametrize("filters", ['{"name":["da"]}', '{"name":{"da":true}}'])
async def test_list_is_filtered(client: Client, filters: str) -> None:
    await client.post_json("/volumes/create", b'{"Name": "data"}')
    await client.post_json("/volumes/create", b'{"Name": "cache"}')

    reply = await client.request("GET", f"/volumes?filters={quote(filters)}")

    assert [volume["Name"] for volume in reply.json()["Volumes"]] == ["data"]


@pytest.mark.parametrize(
    ("method", "target", "content", "status", "message"),
    [
        ("GET", "/volumes/none", b"", 404, "get none: no such volume"),
        ("DELETE", "/volumes/none", b"", 404, "get none: no such volume"),
        ("GET", "/volumes/..%2F..%2Fetc", b"", 404, "no such volume"),
        ("GET", "/volumes?filters=x", b"", 400, "invalid filter"),
        ("GET", "/volumes?filters=%7B%22x%22:%5B%22y%22%5D%7D", b"", 400, "invalid filter 'x'"),
        ("POST", "/volumes/create", b'{"Name": "a/b"}', 400, "includes invalid characters"),
        ("POST", "/volumes/create", b'{"Name": "a"}', 400, "volume name is too short"),
        ("POST", "/volumes/create", b'{"Name": 7}', 400, "$.Name"),
        ("POST", "/volumes/create", b'{"Name": ', 400, "invalid JSON"),
        ("POST", "/volumes/create", b'{"Driver": "x"}', 404, 'plugin "x" not found'),
        ("POST", "/volumes/create", b'{"DriverOpts": {"x": "y"}}', 400, 'invalid option: "x"'),
        ("POST", "/volumes/create", b'{"ClusterVolumeSpec": {}}', 503, "not a swarm manager"),
        ("PUT", "/volumes/data?version=1", b"{}", 503, "not a swarm manager"),
        ("POST", "/volumes/prune?filters=%7B%22name%22:%5B%22y%22%5D%7D", b"", 400, "'name'"),
    ],
)
async def test_invalid_request_is_rejected_and_creates_nothing(
    client: Client,
    env: VolumesEnv,
    method: str,
    target: str,
    content: bytes,
    status: int,
    message: str,
) -> None:
    kind = "Content-Type: application/json\r\n" if content else ""

    reply = await client.request(method, target, content, kind)

    assert status == reply.status
    assert message in reply.json()["message"]
    assert env.store.all() == []


async def test_volume_in_use_is_a_conflict(client: Client, env: VolumesEnv) -> None:
    await client.post_json("/volumes/create", b'{"Name": "data"}')
    acquire(env, "data", "c1")

    reply = await client.request("DELETE", "/volumes/data?force=1")

    assert reply.status == 409
    assert reply.json() == {"message": "remove data: volume is in use - [c1]"}


async def test_remove_returns_204(client: Client) -> None:
    await client.post_json("/volumes/create", b'{"Name": "data"}')

    reply = await client.request("DELETE", "/volumes/data")

    assert (reply.status, reply.body) == (204, b"")
    assert (await client.request("DELETE", "/volumes/data?force=true")).status == 204


@pytest.mark.parametrize(("version", "remaining"), [("1.41", []), ("1.42", ["data"])])
async def test_prune_removes_named_volumes_before_api_1_42(
    client: Client, version: str, remaining: list[str]
) -> None:
    await client.post_json("/volumes/create", b'{"Name": "data"}')
    await client.post_json("/volumes/create", b"{}")

    reply = await client.request("POST", f"/v{version}/volumes/prune")

    assert reply.status == 200
    listed = (await client.request("GET", "/volumes")).json()["Volumes"]
    assert remaining == [volume["Name"] for volume in listed]
    assert 2 - len(remaining) == len(reply.json()["VolumesDeleted"])
