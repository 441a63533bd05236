"""`make bench-gateway`: rollouts through the HTTP gateway on three hosts in namespaces."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from bench.gateway.faults import measure_daemon_away, measure_power_cut
from bench.harness.network_cluster import BenchCluster
from bench.managers.store import Report
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.gateway import (
    Connection,
    load_web,
    steady_requests,
    virtual_address,
    wait_until_routed,
)
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.proxies import TRAEFIK
from tests.integration.cluster.swarm import create_swarm
from tests.support.waiting import wait_until

CASES = ("share", "judge", "force", "steady", "power", "away")
_PORT = 8080
_REPLICAS = 3
_TIMEOUT_S = 120
_RATE = 200
_NGINX = """
daemon off; user root; pid {directory}/pid; error_log stderr;
events {{}}
http {{
    access_log off; keepalive_requests 1000000;
    upstream web {{ server {address}:80; keepalive 16; }}
    server {{
        listen 127.0.0.1:8001;
        location / {{ proxy_pass http://web; proxy_http_version 1.1; proxy_set_header Connection ""; }}
    }}
}}
"""  # noqa: E501  (a block is a line)
_TRAEFIK = """
http:
  routers: {{web: {{rule: "PathPrefix(`/`)", service: web}}}}
  services: {{web: {{loadBalancer: {{servers: [{{url: "http://{address}:80"}}]}}}}}}
"""


def measure_share(cluster: BenchCluster, report: Report, requests: int) -> None:
    """Count the canary's responses on connections that are older than the rollout."""
    with (
        _service(cluster, "strategy=canary", "steps=5:pause,50:pause,100") as (namespace, address),
        _proxies(namespace, address),
        ExitStack() as stack,
    ):
        targets = {
            "one kept connection": (address, 80),
            "behind nginx": ("127.0.0.1", 8001),
            "behind Traefik": ("127.0.0.1", 8002),
        }
        connections = {}
        for name, target in targets.items():
            wait_until_routed(namespace, *target, "1")
            connections[name] = stack.enter_context(closing(Connection(namespace, *target)))
            connections[name].get()
        for percent, advance in (
            (5, partial(_update, cluster, "2")),
            (50, partial(_control_rollout, cluster)),
        ):
            advance()
            _wait_for_state(cluster, "paused", percent)
            time.sleep(1)
            counts = {
                name: connection.count(requests).versions
                for name, connection in connections.items()
            }
            counts["HTTP/2"] = _count_by_http2(namespace, address, requests)
            for name, versions in counts.items():
                error = abs(100 * versions["2"] / requests - percent)
                report.add(f"{percent} %, {name}, off by", error, "points", 0.5, least=False)


def measure_auto_abort(cluster: BenchCluster, report: Report, rounds: int) -> None:
    """Time the abort of a version that returns only 500, from when it first gets traffic."""
    seconds, failures = [], []
    with _service(cluster, "strategy=canary", "steps=5:10m,100"):
        for _ in range(rounds):
            with _paced_requests(cluster) as failed:
                _update(cluster, "bad")
                _wait_for_state(cluster, "holding", 5)
                start_s = time.monotonic()
                _wait_for_state(cluster, "aborted", 0)
                seconds.append(time.monotonic() - start_s)
                _wait_for_single_version(cluster)
            failures.append(len(failed))
    report.add("bad version aborted after, longest", max(seconds), "s", 5, least=False)
    report.add("requests that it failed, most", max(failures), "", 30, least=False)


def measure_propagation(cluster: BenchCluster, report: Report, rounds: int) -> None:
    """Time a promotion and an abort, from the command to the last outdated response."""
    times_ms: dict[str, list[float]] = {"promote": [], "abort": []}
    with _service(cluster, "strategy=blue-green", "steps=0:pause,100"):
        for _ in range(rounds):
            _update(cluster, "2")
            _wait_for_state(cluster, "paused", 0)
            for action, old_version in ("promote", "1"), ("abort", "2"):
                times_ms[action].append(
                    _propagation_ms(
                        cluster, partial(_control_rollout, cluster, action), old_version
                    )
                )
            _wait_for_single_version(cluster)
    for action, samples in times_ms.items():
        report.add(
            f"{action} in force on three nodes, longest", max(samples), "ms", 200, least=False
        )
        print(f"  median of {rounds}: {statistics.median(samples):.0f} ms")


def measure_availability(cluster: BenchCluster, report: Report) -> None:
    """Count failed requests in a canary, its abort, its promotion, and a rolling update."""
    with (
        _service(cluster, "strategy=canary", "steps=34:pause,100") as (namespace, address),
        ExitStack() as stack,
    ):
        clients = [Connection(namespace, address, 80) for _ in range(3)]
        clients += [
            Connection(cluster.external_namespace(), host.address, _PORT) for host in cluster.hosts
        ]
        tallies = [
            stack.enter_context(steady_requests(client, f"/?delay_ms={delay_ms}", pause_s=0.002))
            for client, delay_ms in zip(clients, [0, 20, 700] * 2, strict=True)
        ]
        for actions in ("abort",), ("promote", "complete"):
            _update(cluster, "2")
            _wait_for_state(cluster, "paused", 34)
            for action in actions:
                time.sleep(1)
                _control_rollout(cluster, action)
                if action == "promote":
                    _wait_for_state(cluster, "baking", 100)
            _wait_for_single_version(cluster)
        rolling = "--label-add", "skep.rollout.strategy=rolling", "--image", "web:3"
        cluster.manager.docker("service", "update", "-q", "--no-resolve-image", *rolling, "web")
    failures = [line for tally in tallies for line in tally.failures]
    report.add("requests that failed", len(failures), "", 0, least=False)
    print(f"  of {sum(tally.versions.total() for tally in tallies)}", *failures[:10], sep="\n  ")


@contextmanager
def _service(cluster: BenchCluster, *labels: str) -> Iterator[tuple[Path, str]]:
    """Run the service `web`; yield a client's network namespace and the service's VIP."""
    cluster.manager.docker("network", "create", "-d", "overlay", "shop")
    flags = [f"--label=skep.rollout.{label}" for label in labels]
    cluster.create("web", f"--replicas={_REPLICAS}", "--network=shop", f"-p={_PORT}:80",
               "--label=skep.http.port=80", *flags, "web:1")  # fmt: skip
    cluster.create("client", "--network=shop", "--stop-signal=KILL", "web:1", "sleep", "100000")
    cluster.running("web", _REPLICAS)
    namespace = cluster.sandbox(cluster.running("client", 1)[0])
    address = virtual_address(cluster.manager, "web", "shop")
    wait_until_routed(namespace, address, 80, "1")
    for host in cluster.hosts:
        wait_until_routed(cluster.external_namespace(), host.address, _PORT, "1")
    yield namespace, address
    cluster.remove("web", "client")
    cluster.manager.docker("network", "rm", "shop")


@contextmanager
def _proxies(namespace: Path, address: str) -> Iterator[None]:
    """Run nginx on port 8001 and Traefik on 8002, with keep-alive connections to `address`."""
    path = f"{os.environ['PATH']}:/usr/sbin"
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        Path(directory, "nginx.conf").write_text(
            _NGINX.format(directory=directory, address=address)
        )
        Path(directory, "traefik.yml").write_text(_TRAEFIK.format(address=address))
        for command in (
            [shutil.which("nginx", path=path), "-c", f"{directory}/nginx.conf"],
            [TRAEFIK, f"--providers.file.filename={directory}/traefik.yml",
             "--entrypoints.web.address=127.0.0.1:8002", "--global.checknewversion=false",
             "--global.sendanonymoususage=false", "--log.level=ERROR"],
        ):  # fmt: skip
            process = stack.enter_context(subprocess.Popen(["nsenter", f"-n{namespace}", *command]))
            stack.callback(process.terminate)
        yield


def _count_by_http2(namespace: Path, address: str, requests: int) -> Counter[str]:
    command = [
        "nsenter",
        f"-n{namespace}",
        "nghttp",
        f"--multiply={requests}",
        f"http://{address}/",
    ]
    bodies = subprocess.run(command, capture_output=True, check=True).stdout.splitlines()
    return Counter(json.loads(body)["version"] for body in bodies)


@contextmanager
def _paced_requests(cluster: BenchCluster) -> Iterator[list[int]]:
    """Send requests to all nodes at a fixed rate; yield the statuses of the failures."""
    failed: list[int] = []
    stop = threading.Event()

    def send(address: str) -> None:
        due_s = time.monotonic()
        with closing(Connection(cluster.external_namespace(), address, _PORT)) as connection:
            while not stop.wait(max(due_s - time.monotonic(), 0)):
                due_s += len(cluster.hosts) / _RATE
                if (status := connection.get().status) != 200:
                    failed.append(status)

    with _on_each_node(cluster, send, stop):
        yield failed


def _propagation_ms(cluster: BenchCluster, change: Callable[[], None], old_version: str) -> float:
    """Return how long after a change any node still routed to the old version."""
    last_s: dict[str, float] = {}
    stop = threading.Event()

    def send(address: str) -> None:
        with closing(Connection(cluster.external_namespace(), address, _PORT)) as connection:
            while not stop.wait(0.002):
                sent_s = time.monotonic()
                if connection.get().version == old_version:
                    last_s[address] = sent_s

    with _on_each_node(cluster, send, stop):
        wait_until(lambda: len(last_s) == len(cluster.hosts), "the former version on all nodes")
        start_s = time.monotonic()
        change()
        wait_until(lambda: time.monotonic() - max(last_s.values()) > 1, "the change", _TIMEOUT_S)
    return max(max(last_s.values()) - start_s, 0) * 1e3


@contextmanager
def _on_each_node(
    cluster: BenchCluster, send: Callable[[str], None], stop: threading.Event
) -> Iterator[None]:
    with ThreadPoolExecutor(len(cluster.hosts)) as pool:
        senders = [pool.submit(send, host.address) for host in cluster.hosts]
        try:
            yield
        finally:
            stop.set()
        for sender in senders:
            sender.result()


def _update(cluster: BenchCluster, tag: str) -> None:
    cluster.manager.docker(
        "service", "update", "-d", "--no-resolve-image", f"--image=web:{tag}", "web"
    )


def _control_rollout(cluster: BenchCluster, action: str = "promote") -> None:
    with connect_socket(cluster.manager.socket).open(
        "POST", f"/services/web/rollout/{action}"
    ) as response:
        response.read()


def _wait_for_state(cluster: BenchCluster, state: str, percent: int) -> None:
    def has_state() -> bool:
        status = cluster.manager.get("/services/web/rollout")
        assert state == "aborted" or status["State"] != "aborted", status["Message"]
        return (status["State"], status["Share"]) == (state, percent)

    wait_until(has_state, f"{state} at {percent} %", _TIMEOUT_S)


def _wait_for_single_version(cluster: BenchCluster) -> None:
    def count_running() -> int:
        tasks = cluster.manager.get('/tasks?filters={"service":["web"]}')
        return sum(task["Status"]["State"] == "running" for task in tasks)

    wait_until(lambda: count_running() == _REPLICAS, "only one version to run", _TIMEOUT_S)


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.gateway.rollouts", description=__doc__)
    parser.add_argument("--only", choices=CASES)
    parser.add_argument("--requests", type=int, default=20_000, help="for each share and client")
    parser.add_argument("--rounds", type=int, default=5, help="of aborts and switches")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the hosts are removed
    report = Report()
    with hosts_on_a_lan(4) as hosts:
        *nodes, outside = hosts
        create_swarm(nodes, 1, "5s")
        load_web(nodes)
        cluster = BenchCluster(nodes, outside)
        cases = {
            "share": partial(measure_share, cluster, report, options.requests),
            "judge": partial(measure_auto_abort, cluster, report, options.rounds),
            "force": partial(measure_propagation, cluster, report, options.rounds),
            "steady": partial(measure_availability, cluster, report),
            "power": partial(measure_power_cut, cluster, report),
            "away": partial(measure_daemon_away, cluster, report),
        }
        for name in [options.only] if options.only else CASES:
            cases[name]()
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
