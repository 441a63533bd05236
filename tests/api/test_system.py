"""The system routes, on fakes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from engine.events.bus import EventBus
from engine.routes import system
from engine.settings import LiveSettings, Settings
from engine.system.env import ObjectCounts, SystemEnv
from skep.api.access.control import ALLOW_ALL
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.app import Api
from skep.process.clock import SystemClock
from tests.api.served import Client, serve
from tests.fakes.host import FakeHost


@pytest.fixture
def env() -> SystemEnv:
    """Return an environment with the real clock, which ends streams at `until`."""
    clock = SystemClock()
    return SystemEnv(
        settings=LiveSettings(Settings()),
        events=EventBus(clock, backlog=100),
        clock=clock,
        host=FakeHost(),
        version="0.1.0",
        counts=lambda: ObjectCounts(running=1),
    )


@pytest.fixture
async def client(env: SystemEnv, tmp_path: Path) -> AsyncIterator[Client]:
    """Return a client of the system routes."""
    app = Api(ALLOW_ALL)
    app.state.system_env = env
    app.include_router(system.router)
    async with serve(app, tmp_path / "api.sock") as connected:
        yield connected


def parse_events(body: bytes) -> list[dict[str, Any]]:
    """Decode a body of JSON lines."""
    return [msgspec.json.decode(line) for line in body.splitlines()]


def last_event_time(env: SystemEnv) -> str:
    """Return the time of the last event, formatted for a query."""
    seconds, nanos = divmod(env.events.history(None, None, UNRESTRICTED)[-1].timeNano, 10**9)
    return f"{seconds}.{nanos:09d}"


def actions(events: Iterable[dict[str, Any]]) -> list[str]:
    """Return the actions of events."""
    return [event["Action"] for event in events]


async def open_event_stream(client: Client, query: str = "") -> tuple[asyncio.StreamReader, Any]:
    """Return a connection whose event stream has started."""
    reader, writer = await client.open()
    writer.write(f"GET /events{query} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 ")
    return reader, writer


@pytest.mark.parametrize(("method", "body"), [("GET", b"OK"), ("HEAD", b"")])
@pytest.mark.parametrize("prefix", ["", "/v1.24"])
async def test_ping(client: Client, method: str, body: bytes, prefix: str) -> None:
    reply = await client.request(method, f"{prefix}/_ping")

    assert (reply.status, reply.body) == (200, body)
    assert {
        "api-version": "1.56",
        "builder-version": "2",
        "cache-control": "no-cache, no-store, must-revalidate",
        "docker-experimental": "false",
        "ostype": "linux",
        "pragma": "no-cache",
        "swarm": "inactive",
    }.items() <= reply.headers.items()


async def test_info_and_version(client: Client) -> None:
    info = (await client.request("GET", "/info")).json()
    version = (await client.request("GET", "/version")).json()

    assert (info["Containers"], info["Name"]) == (1, "node-1")
    assert (version["Version"], version["ApiVersion"]) == ("29.8.0", "1.56")
    assert info["ServerVersion"] == "29.8.0"


@pytest.mark.parametrize(("version", "is_old"), [("1.49", True), ("1.50", False)])
async def test_info_of_old_versions_has_their_fields(
    client: Client, version: str, *, is_old: bool
) -> None:
    """Old clients print them."""
    info = (await client.request("GET", f"/v{version}/info")).json()

    assert is_old == ("BridgeNfIptables" in info) == ("Expected" in info["RuncCommit"])


@pytest.mark.parametrize(
    ("version", "status"),
    [
        ("1.43", None),
        ("1.44", {"org.opencontainers.runtime-spec.features": '{"mountOptions":["rro"]}'}),
    ],
)
async def test_runtimes_have_their_features_since_api_1_44(
    client: Client, version: str, status: dict[str, str] | None
) -> None:
    info = (await client.request("GET", f"/v{version}/info")).json()

    assert info["Runtimes"]["runc"].get("status") == status


async def test_events_are_streamed_live(client: Client, env: SystemEnv) -> None:
    """The headers are sent immediately, and no later event is missed."""
    reader, writer = await open_event_stream(client)

    env.events.publish("container", "start", "abc", {"name": "web"})

    size = int(await reader.readline(), 16)
    event = msgspec.json.decode(await reader.readexactly(size))
    assert (
        event["Type"],
        event["Action"],
        event["Actor"]["ID"],
        event["scope"],
    ) == ("container", "start", "abc", "local")
    assert event["time"] == event["timeNano"] // 10**9
    writer.close()


@pytest.mark.parametrize(
    ("version", "accepted", "media_type"),
    [
        ("1.51", "", "application/json"),
        ("1.52", "", "application/jsonl"),
        ("1.52", "Accept: application/x-ndjson\r\n", "application/x-ndjson"),
        ("1.52", "Accept: application/json-seq\r\n", "application/json-seq"),
    ],
)
async def test_event_media_type_follows_accept_header(
    client: Client, env: SystemEnv, version: str, accepted: str, media_type: str
) -> None:
    """A JSON sequence has a record separator before each value."""
    env.events.publish("container", "start", "abc", {})
    target = f"/v{version}/events?since=1&until={last_event_time(env)}"

    reply = await client.request("GET", target, headers=accepted)

    assert media_type == reply.headers["content-type"]
    assert (media_type == "application/json-seq") == reply.body.startswith(b"\x1e{")


async def test_past_events_between_since_and_until(client: Client, env: SystemEnv) -> None:
    for action in ("create", "start", "die"):
        env.events.publish("container", action, "abc", {})
    start, die = (event.timeNano for event in env.events.history(None, None, UNRESTRICTED)[1:])

    span = f"since={start // 10**9}.{start % 10**9:09d}&until={die // 10**9}.{die % 10**9:09d}"
    reply = await client.request("GET", f"/events?{span}")

    assert actions(parse_events(reply.body)) == ["start", "die"]


async def test_event_filters_in_list_and_map_form(client: Client, env: SystemEnv) -> None:
    env.events.publish("container", "start", "abc", {})
    env.events.publish("volume", "create", "data", {})
    until = last_event_time(env)

    for filters in (
        "%7B%22type%22:%5B%22volume%22%5D%7D",
        "%7B%22type%22:%7B%22volume%22:true%7D%7D",
    ):
        reply = await client.request("GET", f"/events?since=1&until={until}&filters={filters}")
        assert actions(parse_events(reply.body)) == ["create"]


@pytest.mark.parametrize(("version", "status"), [("1.51", "start"), ("1.52", None)])
async def test_status_is_repeated_for_old_versions(
    client: Client, env: SystemEnv, version: str, status: str | None
) -> None:
    env.events.publish("container", "start", "abc", {})

    until = last_event_time(env)

    reply = await client.request("GET", f"/v{version}/events?since=1&until={until}")

    (event,) = parse_events(reply.body)
    assert status == event.get("status")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("since=5&until=4", "cannot be after"),
        ("since=yesterday", "yesterday"),
        ("filters=%5B", "invalid filter"),
    ],
)
async def test_wrong_query_is_refused(client: Client, query: str, message: str) -> None:
    reply = await client.request("GET", f"/events?{query}")

    assert reply.status == 400
    assert message in reply.json()["message"]


async def test_disconnected_listener_is_removed(client: Client, env: SystemEnv) -> None:
    _reader, writer = await open_event_stream(client)
    assert env.events.listener_count == 1

    writer.close()

    async with asyncio.timeout(5):
        while env.events.listener_count:  # noqa: ASYNC110 - nothing signals the server's cleanup
            await asyncio.sleep(0.005)


async def test_client_that_never_reads_is_dropped_and_others_are_served(
    client: Client, env: SystemEnv
) -> None:
    """A listener that never reads must not use up memory or delay other clients."""
    _reader, stuck = await open_event_stream(client)
    stuck.transport.pause_reading()
    attributes = {"filler": "x" * 20_000}

    async with asyncio.timeout(20):
        while env.events.listener_count:
            env.events.publish("container", "start", "abc", attributes)
            await asyncio.sleep(0)

    assert (await client.request("GET", "/_ping")).status == 200
    stuck.transport.abort()


async def test_unknown_kind_of_usage_is_refused(client: Client) -> None:
    reply = await client.request("GET", "/system/df?type=cake")

    assert (reply.status, reply.json()) == (400, {"message": "unknown object type: cake"})


async def test_disk_usage_in_old_and_new_format(client: Client) -> None:
    old = (await client.request("GET", "/v1.51/system/df")).json()
    both = (await client.request("GET", "/v1.52/system/df")).json()
    new = (await client.request("GET", "/v1.52/system/df?verbose=1")).json()

    assert set(old) == {"LayersSize", "Images", "Containers", "Volumes", "BuildCache"}
    assert set(new) == {"ImageUsage", "ContainerUsage", "VolumeUsage", "BuildCacheUsage"}
    assert set(old) | set(new) == set(both)
