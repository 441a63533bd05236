"""Benchmark DNS lookups, published ports and throughput between containers."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable

from bench.containers.cases import IMAGE
from bench.harness.api import Connection
from bench.harness.measure import Case
from bench.harness.servers import Server
from tests.integration.node.dns_client import build_query, query_resolver

_NETWORK = "bench-names"
_LOOKUPS = 3000
_WEB = "mkdir -p /w; echo hello > /w/index.html; exec httpd -f -h /w"


class NetworkCases:
    """Two containers on a user-defined network of each server, kept until `close`."""

    def __init__(self) -> None:
        self._servers: dict[str, Server] = {}

    def close(self) -> None:
        """Remove the containers and networks."""
        for server in self._servers.values():
            server.docker("rm", "-f", "bench-one", "bench-two")
            server.docker("network", "rm", _NETWORK)

    def cases(self) -> list[Case]:
        """Return the cases."""
        return [
            Case("DNS lookup", "us", "lower", 0.8, self._with_setup(_lookup), 5),
            Case("published port", "req/s", "higher", 1.0, self._with_setup(_published), 3),
            Case(
                "container to container", "Gbit/s", "higher", 1.0, self._with_setup(_throughput), 3
            ),
        ]

    def _with_setup(self, work: Callable[[Server], float]) -> Callable[[Server], float]:
        def run(server: Server) -> float:
            if server.name not in self._servers:
                _start(server)
                self._servers[server.name] = server
            return work(server)

        return run


def _start(server: Server) -> None:
    api = Connection(server.socket)
    api.call("POST", "/networks/create", {"Name": _NETWORK})
    for name in ("bench-one", "bench-two"):
        body = {
            "Image": IMAGE,
            "Cmd": ["sh", "-c", _WEB],
            "ExposedPorts": {"80/tcp": {}},
            "HostConfig": {"NetworkMode": _NETWORK, "PortBindings": {"80/tcp": [{}]}},
        }
        api.call("POST", f"/containers/create?name={name}", body)
        api.call("POST", f"/containers/{name}/start")


def _pid(server: Server, name: str) -> int:
    return int(Connection(server.socket).call("GET", f"/containers/{name}/json")["State"]["Pid"])


def _lookup(server: Server) -> float:
    namespace = f"/proc/{_pid(server, 'bench-one')}/ns/net"
    packets = [build_query("bench-two")] * _LOOKUPS
    start_s = time.perf_counter()
    responses = query_resolver(namespace, *packets)
    elapsed_s = time.perf_counter() - start_s
    assert all(responses), "a response was lost"
    return 1e6 * elapsed_s / _LOOKUPS


def _published(server: Server) -> float:
    container = Connection(server.socket).call("GET", "/containers/bench-one/json")
    port = container["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"]
    url = f"http://127.0.0.1:{port}/"
    result = subprocess.run(
        ["wrk", "-t", "1", "-c", "4", "-d", "2s", url], capture_output=True, text=True, check=True
    )
    line = next(text for text in result.stdout.splitlines() if text.startswith("Requests/sec"))
    return float(line.split()[1])


def _throughput(server: Server) -> float:
    command = ["nsenter", "-t", str(_pid(server, "bench-two")), "-n", "iperf3", "-s", "-1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as iperf_server:
        try:
            return _iperf(server)
        finally:
            iperf_server.terminate()


def _iperf(server: Server) -> float:
    container = Connection(server.socket).call("GET", "/containers/bench-two/json")
    address = container["NetworkSettings"]["Networks"][_NETWORK]["IPAddress"]
    inside = ["nsenter", "-t", str(_pid(server, "bench-one")), "-n"]
    command = [*inside, "iperf3", "-c", address, "-t", "2", "-J"]
    for _ in range(50):
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        # Retry until the server listens. Some versions exit with 0 even if they cannot connect.
        received = json.loads(result.stdout)["end"].get("sum_received")
        if received:
            return float(received["bits_per_second"]) / 1e9
        time.sleep(0.1)
    raise AssertionError(result.stdout)
