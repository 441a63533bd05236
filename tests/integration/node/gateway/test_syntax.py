"""The gateway passes the traffic that nginx and Traefik both pass, but no ambiguous request."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.parse import quote, unquote

import pytest

from skep.api.types.networking.gateway import HostRule, TaskProtocol
from tests.integration.cluster.proxies import TRAEFIK, needs_traefik
from tests.integration.node.gateway import wire_cases
from tests.integration.node.gateway.harness import GATEWAY, TASK_PORT, GatewayHarness
from tests.integration.node.gateway.wire_cases import LENGTH, get, request, response
from tests.support.waiting import until

NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
NGINX_PORT, TRAEFIK_PORT = 81, 82
TASK = "127.0.1.200"
REFUSED = {"name of 300 bytes", "600 headers", "head of 32,000 bytes", "WebSocket without a key"}
"""The cases that gateway.md lists as refused, although both other proxies pass them."""

CASES = wire_cases.REQUESTS | {
    name: get(b"/respond/" + quote(name, safe="").encode()) for name in wire_cases.RESPONSES
}


@pytest.fixture
async def heads(harness: GatewayHarness) -> AsyncIterator[list[bytes]]:
    """Serve shop.test by a task that accepts anything; yield the heads that it has received."""
    heads = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            heads.append(head := await reader.readuntil(b"\r\n\r\n"))
            if length := re.search(rb"(?i)\ncontent-length: (\d+)", head):
                await reader.readexactly(int(length[1]))
            elif b"encoding: chunked" in head.lower():
                await reader.readuntil(b"\r\n\r\n")
            name = re.match(rb"GET /respond/(\S+)", head)
            default = response(LENGTH, b"Connection: close")
            writer.write(wire_cases.RESPONSES[unquote(name[1])] if name else default)

    async with await asyncio.start_server(serve, TASK, TASK_PORT):
        route = harness.route(hosts=(HostRule(name="shop.test"),), protocol=TaskProtocol.HTTP1)
        route.tasks["raw"] = TASK
        await harness.proxy.apply({"web": route})
        yield heads


@pytest.fixture
def other_proxies(namespace: Path, tmp_path: Path) -> Iterator[None]:
    """Run nginx and Traefik with their defaults, in the test's network namespace."""
    paths = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    (tmp_path / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {tmp_path}/nginx.pid; events {{}}
        http {{
            access_log off; {" ".join(f"{name}_temp_path {tmp_path}/{name};" for name in paths)}
            server {{ listen {NGINX_PORT}; location / {{ proxy_pass http://{TASK}:{TASK_PORT}; }} }}
        }}""")
    (tmp_path / "traefik.toml").write_text(f"""
        http.routers.web = {{rule = "Host(`shop.test`)", service = "web"}}
        http.services.web.loadBalancer.servers = [{{url = "http://{TASK}:{TASK_PORT}"}}]""")
    commands = (
        [NGINX, "-e", "stderr", "-c", tmp_path / "nginx.conf"],
        [
            TRAEFIK,
            "--global.checkNewVersion=false",
            f"--entrypoints.web.address=:{TRAEFIK_PORT}",
            f"--providers.file.filename={tmp_path}/traefik.toml",
        ],
    )
    with ExitStack() as stack:
        for command in commands:
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        yield


async def is_passed(port: int, data: bytes) -> bool:
    """Return whether the task's response arrives."""
    with suppress(OSError):
        reader, writer = await asyncio.open_connection(GATEWAY, port)
        with closing(writer):
            writer.write(data)
            answer = b""
            while part := await reader.read(65536):
                answer += part
                if re.search(rb"HTTP/1\.. [345]", answer):
                    return False
                if b"body" in answer:
                    return True
    return False


@needs_traefik
@pytest.mark.skipif(NGINX is None, reason="needs nginx")
@pytest.mark.usefixtures("heads", "other_proxies")
async def test_traffic_that_nginx_and_traefik_both_pass_is_passed(harness: GatewayHarness) -> None:
    await until(lambda: is_passed(NGINX_PORT, get()))
    await until(lambda: is_passed(TRAEFIK_PORT, get()))
    passed = [
        name
        for name, data in CASES.items()
        if await is_passed(NGINX_PORT, data) and await is_passed(TRAEFIK_PORT, data)
    ]

    assert len(passed) > len(CASES) / 2
    for port in (80, harness.proxy.get_route_port("web")):
        assert {name for name in passed if not await is_passed(port, CASES[name])} <= REFUSED


async def test_ambiguous_request_is_refused_and_ends_its_connection(
    harness: GatewayHarness, heads: list[bytes]
) -> None:
    async def list_statuses(port: int, data: bytes) -> list[bytes]:
        reader, writer = await asyncio.open_connection(GATEWAY, port)
        with closing(writer):
            writer.write(data + get(b"/", b"Connection: close"))
            return re.findall(rb"HTTP/1\.. (\d+)", await reader.read())

    cases = wire_cases.AMBIGUOUS_REQUESTS
    for port in (80, harness.proxy.get_route_port("web")):
        statuses = {name: await list_statuses(port, data) for name, data in cases.items()}

        assert {name: found for name, found in statuses.items() if found != [b"400"]} == {}
    assert heads == []


async def test_task_gets_the_url_as_sent_and_the_host_that_chose_the_route(
    harness: GatewayHarness, heads: list[bytes]
) -> None:
    target = "/müsli/%7e;a=1?q=ü".encode()
    route = harness.route(service="cereal", hosts=(HostRule(name="path.test", path="/m%C3%BCsli"),))
    route.tasks["raw"] = TASK
    await harness.proxy.apply({"cereal": route})

    assert await is_passed(80, request(b"GET http://path.test" + target + b" RTSP/1.1"))

    (head,) = (head for head in heads if head.startswith(b"GET"))
    assert target + b" HTTP/1.1\r\n" in head
    assert re.findall(rb"\nhost: (\S+)", head) == [b"path.test"]
