"""A proxy in a network namespace, and tasks at loopback addresses in it."""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from aiohttp import ClientSession, DummyCookieJar, TCPConnector, web

from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.core.route import ProxyRoute
from engine.gateway.haproxy.proxy import HaProxy
from engine.gateway.haproxy.runtime_api import RuntimeApi
from engine.networks.adapters import netns
from skep.api.types.networking.gateway import HttpRoute, RequestCount, Side
from skep.process.clock import SystemClock
from tests.integration.node.network_harness import run
from tests.support.waiting import until

GATEWAY = "127.0.0.1"
TASK_PORT = 8000


@contextmanager
def enter_new_namespace(path: Path) -> Iterator[None]:
    """Move this thread, and the threads and processes that it starts, into a new namespace."""
    original = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        netns.unshare_network(path)
        run("ip", "link", "set", "lo", "up")
        yield
    finally:
        netns.enter_network(Path(f"/proc/self/fd/{original}"))
        os.close(original)
        netns.unpin_namespace(path)


class SkippingClock(SystemClock):
    """The system clock, which a test can advance."""

    skipped_s = 0.0

    def now_s(self) -> float:
        return super().now_s() + self.skipped_s


class GatewayHarness:
    """The proxy, a keep-alive client, and tasks that respond with their names.

    Paths of tasks: /status/N, /headers, /peer, /cookie, /page, /upload, /hold (until `release`),
    /drop, /events, /socket.
    """

    def __init__(self, directory: Path, namespace: Path) -> None:
        self.directory = directory
        self.namespace = namespace
        self.clock = SkippingClock()
        self.log_directory = directory.with_name(f"{directory.name}-log")
        self.proxy = self.create_proxy()
        self.api = RuntimeApi(directory)
        self.client = new_client()
        self.held = 0
        self.received: list[tuple[str, str, str]] = []  # the task, method and path of each request
        self.release = asyncio.Event()
        self._addresses: dict[str, str] = {}
        self._runners: list[web.BaseRunner] = []

    def create_proxy(self) -> HaProxy:
        return HaProxy(self.directory, self.clock, AccessLogWriter(self.log_directory, 16 << 20))

    def address_of(self, task: str) -> str:
        """Return a task's address, whether or not it listens."""
        return self._addresses.setdefault(task, f"127.0.1.{len(self._addresses) + 1}")

    async def start_tasks(self, *tasks: str) -> None:
        for task in tasks:
            server = web.Server(
                lambda request, task=task: self._handle(task, request),
                max_field_size=60_000,
                max_headers=1000,
                access_log=None,
            )
            runner = web.ServerRunner(server, shutdown_timeout=0.01)
            await runner.setup()
            await web.TCPSite(runner, self.address_of(task), TASK_PORT).start()
            self._runners.append(runner)

    def cut_off(self, task: str) -> None:
        """Drop all packets from and to a task, as if its node had lost its power."""
        address = self.address_of(task)
        chain = "chain input { type filter hook input priority 0;"
        rules = f"ip daddr {address} drop; ip saddr {address} drop;"
        run("nft", f"table ip cut-{task} {{ {chain} {rules} }}; }}")

    def reconnect(self, task: str) -> None:
        run("nft", f"delete table ip cut-{task}")

    def route(
        self, *tasks: str, service: str = "web", has_internal_clients: bool = False, **http: Any
    ) -> ProxyRoute:
        return ProxyRoute(
            service_id=service,
            http=HttpRoute(port=TASK_PORT, **http),
            tasks={task: self.address_of(task) for task in tasks},
            addresses=(GATEWAY,),
            has_internal_clients=has_internal_clients,
        )

    async def serve(self, *tasks: str, service: str = "web", **settings: Any) -> None:
        """Apply one route, whose key is its service."""
        await self.proxy.apply({service: self.route(*tasks, service=service, **settings)})

    def url(self, path: str = "/", key: str = "web") -> str:
        return f"http://{GATEWAY}:{self.proxy.get_route_port(key)}{path}"

    async def get(self, path: str = "/", key: str = "web", **headers: str) -> str:
        """Return the name of the task that answers, or the status if that is not 200."""
        async with self.client.get(self.url(path, key), headers=headers) as response:
            text = await response.text()
            return text if response.status == 200 else str(response.status)

    async def count_responses(self, count: int, path: str = "/", **headers: str) -> Counter[str]:
        return Counter([await self.get(path, **headers) for _ in range(count)])

    async def counts(self) -> dict[tuple[str, Side, bool], RequestCount]:
        report = await self.proxy.report()
        return {(row.period, row.side, row.is_chosen): row.count for row in report.counts}

    async def wait_until_drained(self) -> None:
        async def is_drained() -> bool:
            return not await self.proxy.list_draining_tasks()

        await until(is_drained)

    async def wait_until_idle(self, streams: int = 0) -> None:
        """Wait until no counted request is in progress, except for `streams` open streams."""

        async def is_idle() -> bool:
            (table,) = await self.api.run(["show table requests"])
            return sum(map(int, re.findall(r"conn_cur=(\d+)", table))) == streams

        await until(is_idle)

    async def restart_daemon(self) -> None:
        await self.proxy.detach()
        self.proxy = self.create_proxy()
        await self.proxy.start(str(self.namespace))

    async def close(self) -> None:
        self.release.set()
        await self.client.close()
        await self.proxy.stop()
        for runner in self._runners:
            await runner.cleanup()

    async def _handle(self, task: str, request: web.BaseRequest) -> web.StreamResponse:
        response = web.Response(text=task)
        self.received.append((task, request.method, request.path))
        match request.path.split("/")[1:]:
            case ["status", status]:
                response.set_status(int(status))
            case ["headers"]:
                headers = request.headers
                response.text = json.dumps({name.lower(): headers.getall(name) for name in headers})
            case ["peer"]:
                response.text = str(request.transport.get_extra_info("peername"))
            case ["cookie"]:
                response.set_cookie("session", "1")
            case ["page"]:
                response.content_type = "text/html"
            case ["upload"]:
                response.text = str(sum([len(chunk) async for chunk in request.content.iter_any()]))
            case ["hold"]:
                self.held += 1
                await self.release.wait()
            case ["drop"]:
                request.transport.close()
            case ["events" | "socket"]:
                return await self._stream(task, request)
        return response

    async def _stream(self, task: str, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/socket":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            async for message in socket:
                await socket.send_str(f"{task}: {message.data}")
            return socket
        events = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await events.prepare(request)
        await events.write(b"data: first\n\n")
        await self.release.wait()
        return events


def new_client() -> ClientSession:
    """Return a client that stores no cookies, and repeats no request."""
    client = ClientSession(connector=TCPConnector(), cookie_jar=DummyCookieJar())
    client._retry_connection = False
    return client


@asynccontextmanager
async def steady_load(harness: GatewayHarness, clients: int = 4) -> AsyncIterator[Counter[str]]:
    """Send requests throughout a block, and count their bodies; a failed connection raises."""
    responses: Counter[str] = Counter()
    is_stopped, url = False, harness.url()

    async def send() -> None:
        while not is_stopped:
            async with harness.client.get(url) as response:
                text = await response.text()
            responses[text] += 1

    async with asyncio.TaskGroup() as group:
        for _ in range(clients):
            group.create_task(send())
        await until(responses.total)
        yield responses
        total = responses.total()
        await until(lambda: responses.total() > total + 2 * clients)
        is_stopped = True


async def raw_request(host: str, path: str = "/", *lines: str) -> tuple[int, str]:
    """Send a request to port 80 exactly as given; return the status, and the location or body."""
    reader, writer = await asyncio.open_connection(GATEWAY, 80)
    head = [f"GET {path} HTTP/1.1", f"Host: {host}", "Connection: close", *lines, "", ""]
    writer.write("\r\n".join(head).encode())
    response_head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    writer.close()
    return int(response_head.split()[1]), response_head.partition("location: ")[2].split("\r")[
        0
    ] or body
