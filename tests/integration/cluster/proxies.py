"""Traefik, nginx and HAProxy in containers, and updates of services behind Traefik."""

from __future__ import annotations

import http.client
import shlex
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.gateway import (
    VERSIONS,
    Connection,
    GatewayResponse,
    host_netns,
    load_web,
    steady_requests,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import (
    load_busybox,
    running_tasks,
    wait_until_converged,
)
from tests.integration.cluster.swarm import create_swarm
from tests.manual import shell
from tests.manual.pages import ROOT
from tests.support.waiting import wait_until

TRAEFIK = ROOT / "build/clients/traefik/env/bin/traefik"
needs_traefik = pytest.mark.skipif(not TRAEFIK.exists(), reason="needs traefik")

TRAEFIK_PORT = 8000
# The programs run from this machine's files: Traefik alone would be an image of 266 MB.
_SYSTEM_FOLDERS = [path for path in map(Path, ("/usr", "/lib", "/lib64")) if path.exists()]
SYSTEM_MOUNTS = [
    f"--mount=type=bind,ro,src={path.resolve()},dst={path}" for path in _SYSTEM_FOLDERS
]
SYSTEM_VOLUMES = [f"{path.resolve()}:{path}:ro" for path in _SYSTEM_FOLDERS]
TRAEFIK_COMMAND = shlex.join([
    *SYSTEM_MOUNTS, f"--mount=type=bind,ro,src={TRAEFIK},dst=/traefik", "--stop-signal=KILL",
    "--entrypoint=/traefik --global.checkNewVersion=false --global.sendAnonymousUsage=false",
    "busybox",
])  # fmt: skip
_TIMEOUT_S = 120
# Listens only a second after its start.
_LISTEN_LATE = "--entrypoint=sh -c 'sleep 1; exec /serve -db -f /serve.cfg'"


@contextmanager
def swarm_with_traefik(flags: str = "") -> Iterator[Cluster]:
    """Yield a manager and a worker that run Traefik, with these extra flags."""
    with hosts_on_a_lan(2) as hosts:
        manager = hosts[0]
        manager.flags = (*manager.flags, "--metrics-addr", f"{manager.address}:9323")
        create_swarm(hosts, managers=1, heartbeat="5s")
        load_busybox(hosts)
        load_web(hosts, {tag: VERSIONS[tag] for tag in ("1", "2")})
        shell.run(
            manager,
            "docker network create -d overlay edge\n"
            f"docker service create -d --name traefik --network edge -p {TRAEFIK_PORT}:80 "
            "--constraint node.role==manager -l skep.socket.role=viewer -l 'skep.socket.scope=*' "
            f"{TRAEFIK_COMMAND} {flags} "
            "--entrypoints.web.address=:80 --providers.swarm.exposedByDefault=false",
        )
        yield hosts


def label_flags(labels: Mapping[str, str], flag: str = "--label") -> list[str]:
    """Return the docker command's flags for labels."""
    return [f"{flag}={key}={value}" for key, value in labels.items()]


def wait_for_rollout(manager: Host, service: str, state: str, share: int) -> None:
    """Wait until a service's rollout has a state and a share."""

    def has_arrived() -> bool:
        status = manager.get(f"/services/{service}/rollout")
        return (status["State"], status["Share"]) == (state, share)

    wait_until(has_arrived, f"{service} to be {state} at {share} %", _TIMEOUT_S)


@dataclass(frozen=True)
class Site:
    """A host name at a proxy's published port."""

    host: Host
    port: int
    name: str

    def connect(self, timeout_s: float = 20) -> Connection:
        """Return a connection to the proxy."""
        return Connection(host_netns(self.host), self.host.address, self.port, timeout_s)

    def wait_for(
        self, predicate: Callable[[list[GatewayResponse]], bool], description: str, **headers: str
    ) -> GatewayResponse:
        """Wait until twelve consecutive responses satisfy a predicate; return the last one."""
        responses: list[GatewayResponse] = []

        def is_served() -> bool:
            try:
                with closing(self.connect(timeout_s=2)) as connection:
                    request_headers = {"Host": self.name, **headers}
                    responses[:] = [connection.get("/", request_headers) for _ in range(12)]
            except (OSError, http.client.HTTPException):
                return False
            return predicate(responses)

        wait_until(is_served, f"{description} at {self.name}:{self.port}", _TIMEOUT_S)
        return responses[-1]

    def wait_for_versions(self, *versions: str, **headers: str) -> GatewayResponse:
        """Wait until exactly these versions answer."""
        return self.wait_for(
            lambda responses: {response.version for response in responses} == set(versions),
            f"versions {versions}",
            **headers,
        )


class RoutedService:
    """A service with two tasks and Traefik's usual labels, with and without sticky cookies."""

    def __init__(self, manager: Host, name: str, labels: Mapping[str, str]) -> None:
        self.manager, self.name, self._labels = manager, name, labels
        self.plain = Site(manager, TRAEFIK_PORT, name)
        self._sticky = Site(manager, TRAEFIK_PORT, f"{name}-sticky")

    @contextmanager
    def under_load(self, *flags: str) -> Iterator[None]:
        """Create the service, and assert that no request fails until its old tasks have stopped."""
        labels = {"traefik.enable": "true", **self._labels}
        for site in (self.plain, self._sticky):
            labels[f"traefik.http.routers.{site.name}.rule"] = f"Host(`{site.name}`)"
            labels[f"traefik.http.routers.{site.name}.service"] = site.name
            labels[f"traefik.http.services.{site.name}.loadbalancer.server.port"] = "80"
        labels[f"traefik.http.services.{self._sticky.name}.loadbalancer.sticky.cookie"] = "true"
        self.manager.docker(
            "service", "create", "-d", "--name", self.name, "--replicas=2", "--network=edge",
            "--update-monitor=1ms", "--stop-grace-period=1s", *label_flags(labels), *flags, "web:1",
        )  # fmt: skip
        self.plain.wait_for(
            lambda responses: len({a.version and a.echo["task"] for a in responses}) == 2, "both"
        )
        cookie = self._sticky.wait_for_versions("1").headers["set-cookie"].partition(";")[0]
        clients = [{"Host": self.plain.name}, {"Host": self._sticky.name, "Cookie": cookie}]
        with ExitStack() as stack:
            tallies = [
                stack.enter_context(steady_requests(self.plain.connect(), "/", headers, 0.05))
                for headers in clients
            ]
            yield
            wait_until_converged(self.manager, self.name, _TIMEOUT_S)
            # A request that Traefik sends to a stopped task now would fail.
            with closing(self.plain.connect()) as connection:
                tallies += [connection.count(12, "/", headers) for headers in clients]
        failures = [failure for tally in tallies for failure in tally.failures]
        assert failures == [], (self.name, failures)
        self.manager.docker("service", "rm", self.name)

    def update(self, *flags: str) -> None:
        """Start an update to version 2."""
        self.manager.docker("service", "update", "-d", "--image=web:2", *flags, self.name)


def roll_stop_first(service: RoutedService) -> None:
    """Update to a version that listens late."""
    with service.under_load():
        service.update(_LISTEN_LATE)
        service.plain.wait_for_versions("2")


def roll_start_first_and_scale_down(service: RoutedService) -> None:
    """Update to a version that listens late, then remove one of its tasks."""
    with service.under_load("--update-order=start-first"):
        service.update(_LISTEN_LATE)
        service.plain.wait_for_versions("2")
        service.manager.docker("service", "scale", "-d", f"{service.name}=1")
        wait_until(lambda: len(running_tasks(service.manager, service.name)) == 1, "one task")


def abort_canary(service: RoutedService) -> None:
    """Abort a canary that has traffic."""
    labels = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "50:pause,100"}
    with service.under_load(*label_flags(labels)):
        service.update()
        service.plain.wait_for_versions("1", "2")
        service.manager.skep("rollout", "abort", service.name)


def switch_blue_green(service: RoutedService) -> None:
    """Switch and complete; assert that only the side with the share answers."""
    manager, name = service.manager, service.name
    labels = {"skep.rollout.strategy": "blue-green", "skep.rollout.steps": "0:pause,100"}
    with service.under_load(*label_flags(labels)):
        service.update()
        wait_for_rollout(manager, name, "paused", 0)
        # Traefik shows a new router only after a poll, which has seen the preview's tasks too.
        marker = {f"traefik.http.routers.{name}.rule": f"Host(`{name}`) || Host(`polled`)"}
        manager.docker("service", "update", "-d", *label_flags(marker, "--label-add"), name)
        Site(manager, TRAEFIK_PORT, "polled").wait_for(
            lambda responses: responses[0].status == 200, "a poll"
        )
        with closing(service.plain.connect()) as connection:
            versions = connection.count(40, headers={"Host": name}).versions
        assert versions == {"1": 40}, versions

        manager.skep("rollout", "promote", name)
        service.plain.wait_for_versions("2")
        assert len(running_tasks(manager, name)) == 4
        manager.skep("rollout", "complete", name)


def run_updates(manager: Host, labels: Mapping[str, str]) -> None:
    """Run each kind of update on its own service, concurrently, since they mostly wait."""
    updates = (roll_stop_first, roll_start_first_and_scale_down, abort_canary, switch_blue_green)
    with ThreadPoolExecutor(len(updates)) as pool:
        results = [
            pool.submit(update, RoutedService(manager, update.__name__.replace("_", "-"), labels))
            for update in updates
        ]
    for result in results:
        result.result()
