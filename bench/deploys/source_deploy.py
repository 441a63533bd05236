"""Time a changed line of source until three replicas serve it.

Run it with `python -m bench.deploys.source_deploy`.

Skep runs `skep stack deploy`. Docker runs `docker buildx build --push` to a registry on its LAN,
and then `docker stack deploy`. Both get the same files. Docker's routing mesh needs IPVS: without
the kernel module `ip_vs`, only Skep's failed requests are counted. Needs root.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from bench.harness.network_cluster import web_layer
from bench.harness.swarm_registry import (
    list_serving_tasks,
    make_random_layer,
    swarms_with_registries,
)
from bench.harness.swarms import Swarm
from bench.swarm.measure import HEADER, Metric, Result
from tests.integration.cluster.lan import run
from tests.integration.cluster.steady_client import steady_load
from tests.integration.node.images import busybox_layer
from tests.support.docker_plugins import CONFIGS
from tests.support.waiting import wait_until

SERVING = Metric("until all replicas serve", "s", max_ratio=0.2)
BUILD = Metric("the build's own steps", "s")
OVERHEAD = Metric("beyond the build's steps", "s", max_value=3)
CREATED = Metric("until the first new task exists", "s")
FIRST = Metric("until the first replica serves", "s")
FAILED = Metric("failed requests, in all rounds", "count", max_value=0)

_REPLICAS = 3
_PORT = 8080
_RATE = 50
_POLL_INTERVAL_S = 0.05
_LIMIT_S = 180
_IPVS = Path("/proc/net/ip_vs")
_NEWEST_PLUGINS = CONFIGS[0]  # sid sorts before trixie
_DOCKERFILE = """\
FROM {registry}/base:1
WORKDIR /app
COPY requirements.txt .
RUN mkdir vendor && for name in $(cat requirements.txt); do head -c 100000 /dev/urandom >vendor/$name; done
COPY src src
STOPSIGNAL SIGQUIT
CMD ["nginx", "-c", "/app/src/nginx.conf"]
"""  # noqa: E501 - one instruction
_COMPOSE_FILE = """\
services:
  web:
    image: {registry}/app
    build: .
    ports: ["{port}:80"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1/"]
      interval: 5s
      timeout: 3s
      retries: 3
      {start_options}
    deploy:
      replicas: {replicas}
"""
_SERVER_CONFIG = """\
daemon off; user root; pid /run/nginx.pid; error_log stderr;
events {}
http { access_log off; server { listen 80; root /app/src; } }
"""


@dataclass(frozen=True)
class Project:
    """A directory with the application's files, and the swarm that it is deployed to."""

    swarm: Swarm
    directory: Path
    registry: str

    def write(self, start_interval: str) -> None:
        """Write all files except the line that changes."""
        start_options = f"start_period: 5s\n      start_interval: {start_interval}"
        files = {
            "Dockerfile": _DOCKERFILE.format(registry=self.registry),
            "compose.yaml": _COMPOSE_FILE.format(
                registry=self.registry,
                port=_PORT,
                replicas=_REPLICAS,
                start_options=start_options if start_interval else "",
            ),
            "requirements.txt": "".join(f"package{number}\n" for number in range(100)),
            "src/nginx.conf": _SERVER_CONFIG,
            **{f"src/page{number}.html": secrets.token_hex(2000) for number in range(200)},
        }
        (self.directory / "src").mkdir()
        for name, text in files.items():
            (self.directory / name).write_text(text)

    def deploy(self) -> float:
        """Build and deploy as a user does; return the seconds of the build's own steps."""
        deploy = ("stack", "deploy", "-c", "compose.yaml", "app")
        if self.swarm.name == "skep":
            output = self._run(str(Path(sys.executable).with_name("skep")), *deploy)
            return float(re.findall(r"Built \S+ in ([\d.]+) s", output)[0])
        flags = ("--push", "--progress=rawjson", "-t", f"{self.registry}/app")
        progress = self._run("docker", "buildx", "build", *flags, ".")
        self._run("docker", *deploy)
        return _parse_build_time_s(progress)

    def _run(self, *command: str) -> str:
        variables = {"DOCKER_HOST": self.swarm.manager.url, "DOCKER_CONFIG": str(_NEWEST_PLUGINS)}
        variables["BUILDX_CONFIG"] = str(self.swarm.manager.root / "buildx")
        result = subprocess.run(
            command, cwd=self.directory, env=os.environ | variables, text=True, check=False,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=_LIMIT_S,
        )  # fmt: skip
        if result.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {result.stdout}")
        return result.stdout


def _parse_build_time_s(progress: str) -> float:
    """Return the time from the start of buildx's first step to the end of its export."""
    starts = re.finditer(r"^\{", progress, re.MULTILINE)  # an event may have several lines
    events = [json.JSONDecoder().raw_decode(progress, start.start())[0] for start in starts]
    times = [
        datetime.fromisoformat(step[key])
        for event in events
        for step in event.get("vertexes") or ()
        for key in ("started", "completed")
        if step.get(key) and not step["name"].startswith("pushing")
    ]
    return (max(times) - min(times)).total_seconds()


def release(project: Project) -> dict[Metric, float]:
    """Change the line, deploy, and wait until the update has ended."""
    swarm, line = project.swarm, secrets.token_hex(8)
    old_ids = {task["ID"] for task in swarm.manager.get("/tasks")}
    (project.directory / "src/index.html").write_text(line)
    times: dict[Metric, float] = {}
    with ThreadPoolExecutor(1) as pool:
        start_s = time.perf_counter()
        command = pool.submit(project.deploy)
        while SERVING not in times:
            time.sleep(_POLL_INTERVAL_S)
            if command.done():
                command.result()
            is_new = [task["ID"] not in old_ids for task in list_serving_tasks(swarm)]
            elapsed_s = time.perf_counter() - start_s
            assert elapsed_s < _LIMIT_S, f"{swarm.name} has not replaced its tasks"
            if CREATED not in times and {t["ID"] for t in swarm.manager.get("/tasks")} - old_ids:
                times[CREATED] = elapsed_s
            if any(is_new):
                times.setdefault(FIRST, elapsed_s)
            if is_new == [True] * _REPLICAS:
                times[SERVING] = elapsed_s
        assert _fetch_pages(swarm) == [line] * _REPLICAS
        build_s = command.result()
    wait_until(lambda: _is_updated(swarm), "the end of the update", _LIMIT_S)
    return times | {BUILD: build_s, OVERHEAD: times[SERVING] - build_s}


def _fetch_pages(swarm: Swarm) -> list[str]:
    """Return the page of each replica, without the routing mesh."""
    pages = []
    for task in list_serving_tasks(swarm):
        netns = f"--net=/proc/{task['Status']['ContainerStatus']['PID']}/ns/net"
        pages.append(run("nsenter", netns, "curl", "-sS", "--noproxy", "*", "http://127.0.0.1/"))
    return pages


def _is_updated(swarm: Swarm) -> bool:
    status = swarm.manager.get("/services/app_web").get("UpdateStatus")
    return not status or status["State"] == "completed"


def release_under_load(project: Project) -> dict[Metric, float]:
    """Release while a client outside the swarm sends requests to the published port."""
    swarm, lan = project.swarm, project.swarm.manager.network
    if swarm.name != "skep" and not _IPVS.exists():
        return release(project)
    netns = Path("/run/netns", lan.namespace(len(swarm.hosts)))
    with steady_load(netns, swarm.hosts[1].address, _PORT, _RATE) as requests:
        times = release(project)
    for loss in requests.lost[:3]:
        print(f"{swarm.name}: a request has failed: {loss.why}")
    return times | {FAILED: len(requests.lost)}


def _summarize(metric: Metric, samples: dict[str, list[dict[Metric, float]]]) -> Result:
    combine = sum if metric is FAILED else statistics.median
    values = {
        name: combine([row[metric] for row in rows])
        for name, rows in samples.items()
        if metric in rows[0]
    }
    return Result(metric, values, os.getloadavg()[0])


def main() -> int:
    """Print the medians; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.deploys.source_deploy", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--alone", action="store_true", help="measure only Skep")
    parser.add_argument(
        "--start-interval",
        default="",
        metavar="DURATION",
        help="give both sides' health check this start_interval, and a start_period of 5s",
    )
    options = parser.parse_args()
    base = [busybox_layer(), web_layer(), make_random_layer("runtime", 100_000_000, 3000)]
    with ExitStack() as stack:
        projects = []
        for swarm, registry in stack.enter_context(swarms_with_registries(3, alone=options.alone)):
            registry.local.push("base", "1", base)
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            projects.append(Project(swarm, directory, registry.host))
            projects[-1].write(options.start_interval)
        with ThreadPoolExecutor() as pool:
            list(pool.map(release, projects))  # fills the caches, and does not count
        samples: dict[str, list[dict[Metric, float]]] = {p.swarm.name: [] for p in projects}
        for number in range(options.rounds):
            for project in projects if number % 2 == 0 else reversed(projects):
                samples[project.swarm.name].append(release_under_load(project))
        metrics = SERVING, BUILD, OVERHEAD, CREATED, FIRST, FAILED
        results = [_summarize(metric, samples) for metric in metrics]
        print(HEADER, *(result.line() for result in results), sep="\n", flush=True)
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
