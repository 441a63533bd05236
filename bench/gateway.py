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

from agent.adapters.unix_http import send_request
from bench.network_cluster import Bed
from bench.store import Report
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
from tests.integration.node.node import wait_until

CASES = ("share", "judge", "force", "steady")
_PORT = 8080
_REPLICAS = 3
_TIMEOUT_S = 120
_RATE = 200
_NGINX = """
daemon off; user root; pid {folder}/pid; error_log stderr;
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


def share(bed: Bed, report: Report, requests: int) -> None:
    """Count the canary's answers on connections that are older than the rollout."""
    with (
        _service(bed, "strategy=canary", "steps=5:pause,50:pause,100") as (space, address),
        _proxies(space, address),
        ExitStack() as stack,
    ):
        targets = {
            "one kept connection": (address, 80),
            "behind nginx": ("127.0.0.1", 8001),
            "behind Traefik": ("127.0.0.1", 8002),
        }
        kept = {}
        for name, target in targets.items():
            wait_until_routed(space, *target, "1")
            kept[name] = stack.enter_context(closing(Connection(space, *target)))
            kept[name].get()
        for wanted, begin in (5, partial(_update, bed, "2")), (50, partial(_steer, bed)):
            begin()
            _until(bed, "paused", wanted)
            time.sleep(1)
            counts = {name: each.count(requests).versions for name, each in kept.items()}
            counts["HTTP/2"] = _count_by_http2(space, address, requests)
            for name, versions in counts.items():
                error = abs(100 * versions["2"] / requests - wanted)
                report.add(f"{wanted} %, {name}, off by", error, "points", 0.5, least=False)


def judge(bed: Bed, report: Report, rounds: int) -> None:
    """Time the abort of a version that answers only 500, from the start of its share."""
    seconds, failures = [], []
    with _service(bed, "strategy=canary", "steps=5:10m,100"):
        for _ in range(rounds):
            with _paced_requests(bed) as failed:
                _update(bed, "bad")
                _until(bed, "holding", 5)
                began_s = time.monotonic()
                _until(bed, "aborted", 0)
                seconds.append(time.monotonic() - began_s)
                _until_one_side(bed)
            failures.append(len(failed))
    report.add("bad version aborted after, longest", max(seconds), "s", 5, least=False)
    report.add("requests that it failed, most", max(failures), "", 30, least=False)


def force(bed: Bed, report: Report, rounds: int) -> None:
    """Time a switch and its abort, from the command to the last answer of the former side."""
    taken_ms: dict[str, list[float]] = {"promote": [], "abort": []}
    with _service(bed, "strategy=blue-green", "steps=0:pause,100"):
        for _ in range(rounds):
            _update(bed, "2")
            _until(bed, "paused", 0)
            for verb, former in ("promote", "1"), ("abort", "2"):
                taken_ms[verb].append(_longest_ms(bed, partial(_steer, bed, verb), former))
            _until_one_side(bed)
    for verb, figures in taken_ms.items():
        report.add(f"{verb} in force on three nodes, longest", max(figures), "ms", 200, least=False)
        print(f"  median of {rounds}: {statistics.median(figures):.0f} ms")


def steady(bed: Bed, report: Report) -> None:
    """Count failed requests in a canary, its abort, its promotion, and a rolling update."""
    with (
        _service(bed, "strategy=canary", "steps=34:pause,100") as (space, address),
        ExitStack() as stack,
    ):
        clients = [Connection(space, address, 80) for _ in range(3)]
        clients += [Connection(bed.space_outside(), host.address, _PORT) for host in bed.hosts]
        tallies = [
            stack.enter_context(steady_requests(client, f"/?delay_ms={delay_ms}", pause_s=0.002))
            for client, delay_ms in zip(clients, [0, 20, 700] * 2, strict=True)
        ]
        for verbs in ("abort",), ("promote", "complete"):
            _update(bed, "2")
            _until(bed, "paused", 34)
            for verb in verbs:
                time.sleep(1)
                _steer(bed, verb)
                if verb == "promote":
                    _until(bed, "baking", 100)
            _until_one_side(bed)
        rolling = "--label-add", "skep.rollout.strategy=rolling", "--image", "web:3"
        bed.manager.docker("service", "update", "-q", "--no-resolve-image", *rolling, "web")
    failures = [line for tally in tallies for line in tally.failures]
    report.add("requests that failed", len(failures), "", 0, least=False)
    print(f"  of {sum(tally.versions.total() for tally in tallies)}", *failures[:10], sep="\n  ")


@contextmanager
def _service(bed: Bed, *labels: str) -> Iterator[tuple[Path, str]]:
    """Run the service `web`; lend a client's network namespace, and the virtual address there."""
    bed.manager.docker("network", "create", "-d", "overlay", "shop")
    flags = [f"--label=skep.rollout.{label}" for label in labels]
    bed.create("web", f"--replicas={_REPLICAS}", "--network=shop", f"-p={_PORT}:80",
               "--label=skep.http.port=80", *flags, "web:1")  # fmt: skip
    bed.create("client", "--network=shop", "--stop-signal=KILL", "web:1", "sleep", "100000")
    bed.running("web", _REPLICAS)
    space = bed.sandbox(bed.running("client", 1)[0])
    address = virtual_address(bed.manager, "web", "shop")
    wait_until_routed(space, address, 80, "1")
    for host in bed.hosts:
        wait_until_routed(bed.space_outside(), host.address, _PORT, "1")
    yield space, address
    bed.remove("web", "client")
    bed.manager.docker("network", "rm", "shop")


@contextmanager
def _proxies(space: Path, address: str) -> Iterator[None]:
    """Run nginx on port 8001 and Traefik on 8002, each with kept connections to the address."""
    path = f"{os.environ['PATH']}:/usr/sbin"
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        Path(folder, "nginx.conf").write_text(_NGINX.format(folder=folder, address=address))
        Path(folder, "traefik.yml").write_text(_TRAEFIK.format(address=address))
        for command in (
            [shutil.which("nginx", path=path), "-c", f"{folder}/nginx.conf"],
            [TRAEFIK, f"--providers.file.filename={folder}/traefik.yml",
             "--entrypoints.web.address=127.0.0.1:8002", "--global.checknewversion=false",
             "--global.sendanonymoususage=false", "--log.level=ERROR"],
        ):  # fmt: skip
            process = stack.enter_context(subprocess.Popen(["nsenter", f"-n{space}", *command]))
            stack.callback(process.terminate)
        yield


def _count_by_http2(space: Path, address: str, requests: int) -> Counter[str]:
    command = ["nsenter", f"-n{space}", "nghttp", f"--multiply={requests}", f"http://{address}/"]
    bodies = subprocess.run(command, capture_output=True, check=True).stdout.splitlines()
    return Counter(json.loads(body)["version"] for body in bodies)


@contextmanager
def _paced_requests(bed: Bed) -> Iterator[list[int]]:
    """Send requests at a fixed rate, spread over the nodes; lend the statuses of failed ones."""
    failed: list[int] = []
    is_over = threading.Event()

    def send(address: str) -> None:
        due_s = time.monotonic()
        with closing(Connection(bed.space_outside(), address, _PORT)) as connection:
            while not is_over.wait(max(due_s - time.monotonic(), 0)):
                due_s += len(bed.hosts) / _RATE
                if (status := connection.get().status) != 200:
                    failed.append(status)

    with _on_each_node(bed, send, is_over):
        yield failed


def _longest_ms(bed: Bed, change: Callable[[], None], former: str) -> float:
    """Return how long after a change any node still sent a request to the former version."""
    last_s: dict[str, float] = {}
    is_over = threading.Event()

    def send(address: str) -> None:
        with closing(Connection(bed.space_outside(), address, _PORT)) as connection:
            while not is_over.wait(0.002):
                sent_s = time.monotonic()
                if connection.get().version == former:
                    last_s[address] = sent_s

    with _on_each_node(bed, send, is_over):
        wait_until(lambda: len(last_s) == len(bed.hosts), "the former version on all nodes")
        began_s = time.monotonic()
        change()
        wait_until(lambda: time.monotonic() - max(last_s.values()) > 1, "the change", _TIMEOUT_S)
    return max(max(last_s.values()) - began_s, 0) * 1e3


@contextmanager
def _on_each_node(
    bed: Bed, send: Callable[[str], None], is_over: threading.Event
) -> Iterator[None]:
    with ThreadPoolExecutor(len(bed.hosts)) as pool:
        senders = [pool.submit(send, host.address) for host in bed.hosts]
        try:
            yield
        finally:
            is_over.set()
        for sender in senders:
            sender.result()


def _update(bed: Bed, tag: str) -> None:
    bed.manager.docker("service", "update", "-d", "--no-resolve-image", f"--image=web:{tag}", "web")


def _steer(bed: Bed, verb: str = "promote") -> None:
    with send_request(bed.manager.socket, "POST", f"/services/web/rollout/{verb}") as answer:
        answer.read()


def _until(bed: Bed, state: str, percent: int) -> None:
    def is_there() -> bool:
        status = bed.manager.get("/services/web/rollout")
        assert state == "aborted" or status["State"] != "aborted", status["Message"]
        return (status["State"], status["Share"]) == (state, percent)

    wait_until(is_there, f"{state} at {percent} %", _TIMEOUT_S)


def _until_one_side(bed: Bed) -> None:
    def count_running() -> int:
        tasks = bed.manager.get('/tasks?filters={"service":["web"]}')
        return sum(task["Status"]["State"] == "running" for task in tasks)

    wait_until(lambda: count_running() == _REPLICAS, "the end of one side", _TIMEOUT_S)


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.gateway", description=__doc__)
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
        bed = Bed(nodes, outside)
        cases = {
            "share": partial(share, bed, report, options.requests),
            "judge": partial(judge, bed, report, options.rounds),
            "force": partial(force, bed, report, options.rounds),
            "steady": partial(steady, bed, report),
        }
        for name in [options.only] if options.only else CASES:
            cases[name]()
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
