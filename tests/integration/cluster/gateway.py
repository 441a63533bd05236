"""A web server image and clients for tests of the HTTP gateway.

The server speaks HTTP/1.1 with keep-alive and HTTP/2 without TLS, and finishes its requests when
it is stopped. It is this machine's HAProxy with a Lua script. Its environment:

    VERSION    sent in the header `X-Version`
    STATUS     of every response; 200
    DELAY_MS   before every response; 0. The query `?delay_ms=N` overrides it
    PORT       80. The server also answers at port 81

The body is JSON: `version`, `task` (the host name), `client`, `port`, `path`, and the request's
`headers`.
Clients take the path of a network namespace: see `host_netns` and `container_netns`.
"""

from __future__ import annotations

import http.client
import json
import re
import shutil
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from engine.networks.adapters.netns import enter_network
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.program_layers import LOADER_CACHE
from tests.support.waiting import wait_until

HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
needs_haproxy = pytest.mark.skipif(HAPROXY is None, reason="needs haproxy")

VERSIONS: Mapping[str, Mapping[str, str]] = {
    "1": {},
    "2": {},
    "3": {},
    "bad": {"STATUS": "500"},
    "slow": {"DELAY_MS": "300"},
}
"""The tags of the image `web`, and their environment besides VERSION, which is the tag."""

_TIMEOUT_S = 20
_CONFIG = b"""
global
    nbthread 1
    maxconn 500
    lua-load /serve.lua
defaults
    mode http
    timeout client 10m
    timeout server 10m
    timeout connect 5s
frontend web
    bind ":::${PORT}" v4v6
    bind :::81 v4v6
    http-request use-service lua.answer
"""
_SCRIPT = rb"""
local function quote(text)
    return '"' .. text:gsub('[%c"\\]', function(c) return ("\\u%04x"):format(c:byte()) end) .. '"'
end
core.register_service("answer", "http", function(request)
    local delay_ms = tonumber(request.qs:match("delay_ms=(%d+)") or os.getenv("DELAY_MS"))
    if delay_ms > 0 then core.msleep(delay_ms) end
    local headers = {}
    for name, values in pairs(request.headers) do
        headers[#headers + 1] = quote(name) .. ":" .. quote(table.concat(values, ", ", 0))
    end
    local format = '{"version":%s,"task":%s,"client":%s,"port":%d,"path":%s,"headers":{%s}}\n'
    local body = format:format(
        quote(os.getenv("VERSION")), quote(os.getenv("HOSTNAME") or ""),
        quote((request.f:src():gsub("^::ffff:", ""))), request.f:dst_port(), quote(request.path),
        table.concat(headers, ","))
    request:set_status(tonumber(os.getenv("STATUS")))
    request:add_header("x-version", os.getenv("VERSION"))
    request:add_header("content-type", "application/json")
    request:add_header("content-length", #body)
    request:start_response()
    request:send(body)
end)
"""


def web_archive(versions: Mapping[str, Mapping[str, str]] = VERSIONS) -> bytes:
    """Return an archive with the image `web:TAG` for each version."""
    assert HAPROXY is not None
    ldd_output = subprocess.run(["ldd", HAPROXY], capture_output=True, text=True, check=True).stdout
    paths = [*re.findall(r"/\S+", ldd_output), LOADER_CACHE]
    files = [ImageFile(path[1:], Path(path).read_bytes()) for path in paths]
    files += [
        ImageFile("serve", Path(HAPROXY).read_bytes()),
        ImageFile("serve.cfg", _CONFIG),
        ImageFile("serve.lua", _SCRIPT),
    ]
    layers = [busybox_layer(), make_layer(files)]
    config = {"Cmd": ["/serve", "-db", "-f", "/serve.cfg"], "StopSignal": "SIGUSR1"}
    defaults = {"PATH": "/bin", "STATUS": "200", "DELAY_MS": "0", "PORT": "80"}
    images = []
    for tag, overrides in versions.items():
        environment = {**defaults, "VERSION": tag, **overrides}
        variables = [f"{name}={value}" for name, value in environment.items()]
        images.append(ImageSpec([f"web:{tag}"], layers, {**config, "Env": variables}))
    return docker_archive(images)


def load_web(hosts: Cluster, versions: Mapping[str, Mapping[str, str]] = VERSIONS) -> None:
    """Load the images `web:TAG` on all hosts."""
    archive = web_archive(versions)
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: host.docker("load", stdin=archive), hosts))


def cut_power(host: Host) -> None:
    """Drop a host's processes, mounts and firewall rules, as a reboot does; `start` boots it."""
    host.kill_processes()
    for mount in reversed(host.mounts()):
        run("umount", "-l", mount)
    host.run("nft", "flush", "ruleset")


def host_netns(host: Host) -> Path:
    """Return the path of a host's network namespace."""
    return Path("/run/netns", host.network.namespace(host.number))


def container_netns(host: Host, container: str) -> Path:
    """Return the path of a running container's network namespace."""
    return Path(f"/proc/{host.get(f'/containers/{container}/json')['State']['Pid']}/ns/net")


def virtual_address(manager: Host, service: str, network: str) -> str:
    """Return a service's virtual address on a network."""
    network_id = manager.get(f"/networks/{network}")["Id"]
    addresses = manager.get(f"/services/{service}")["Endpoint"]["VirtualIPs"]
    return next(ip["Addr"] for ip in addresses if ip["NetworkID"] == network_id).partition("/")[0]


@dataclass(frozen=True)
class GatewayResponse:
    """An HTTP response; header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def version(self) -> str:
        """The version of the task that answered; "" if none did."""
        return self.headers.get("x-version", "")

    @property
    def echo(self) -> dict[str, Any]:
        """The request as the task saw it."""
        return json.loads(self.body)


@dataclass
class ResponseCounts:
    """Response counts by version, whatever their status, and a line for each failed request."""

    versions: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)

    def percent(self, version: str) -> float:
        """Return a version's share of the responses."""
        return 100 * self.versions[version] / self.versions.total()


class Connection(http.client.HTTPConnection):
    """An HTTP/1.1 keep-alive connection from a namespace. `opened` counts TCP connections."""

    def __init__(self, netns: Path, address: str, port: int, timeout_s: float = _TIMEOUT_S) -> None:
        super().__init__(address, port, timeout=timeout_s)
        self._netns = netns
        self.opened = 0

    def connect(self) -> None:
        """Open the TCP connection; `get` does so when there is none."""

        def connect_inside() -> socket.socket:
            enter_network(self._netns)
            return socket.create_connection((self.host, self.port), self.timeout)

        with ThreadPoolExecutor(1) as pool:
            self.sock = pool.submit(connect_inside).result()
        self.opened += 1

    def get(self, path: str = "/", headers: Mapping[str, str] | None = None) -> GatewayResponse:
        """Send a request, without retries. Errors: OSError, HTTPException."""
        try:
            self.request("GET", path, headers=dict(headers or {}))
            response = self.getresponse()
            names = {name.lower(): value for name, value in response.getheaders()}
            return GatewayResponse(response.status, names, response.read())
        except BaseException:
            self.close()
            raise

    def count(
        self,
        requests: int,
        path: str = "/",
        headers: Mapping[str, str] | None = None,
        tally: ResponseCounts | None = None,
    ) -> ResponseCounts:
        """Send requests one after another; each one without status 200 is a failure."""
        tally = tally or ResponseCounts()
        for _ in range(requests):
            try:
                response = self.get(path, headers)
            except (OSError, http.client.HTTPException) as error:
                tally.failures.append(repr(error))
                continue
            if response.version:
                tally.versions[response.version] += 1
            if response.status != 200:
                tally.failures.append(
                    f"status {response.status} from {response.version or 'a proxy'}"
                )
        return tally


def get(
    netns: Path, address: str, port: int, path: str = "/", headers: Mapping[str, str] | None = None
) -> GatewayResponse:
    """Send one request on a new connection. Errors: OSError, HTTPException."""
    with closing(Connection(netns, address, port)) as connection:
        return connection.get(path, headers)


def wait_until_routed(
    netns: Path, address: str, port: int, version: str, headers: Mapping[str, str] | None = None
) -> None:
    """Wait until a version answers a new connection through a gateway."""

    def is_routed() -> bool:
        try:
            with closing(Connection(netns, address, port, timeout_s=2)) as connection:
                response = connection.get("/", headers)
        except (OSError, http.client.HTTPException):
            return False
        return response.version == version and "x-forwarded-for" in response.echo["headers"]

    wait_until(is_routed, f"version {version} behind a gateway at {address}:{port}", 60)


@contextmanager
def steady_requests(
    connection: Connection,
    path: str = "/",
    headers: Mapping[str, str] | None = None,
    pause_s: float = 0.01,
) -> Iterator[ResponseCounts]:
    """Send requests on a connection in the background until the block ends; then close it."""
    tally, stop = ResponseCounts(), threading.Event()

    def send() -> None:
        while True:
            connection.count(1, path, headers, tally)
            if stop.wait(pause_s):
                return

    with closing(connection), ThreadPoolExecutor(1) as pool:
        sender = pool.submit(send)
        try:
            yield tally
        finally:
            stop.set()
            sender.result()
