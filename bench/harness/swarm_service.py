"""A service that a benchmark creates, polls and removes."""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any
from urllib.parse import quote

from bench.harness.api import Connection
from bench.harness.swarms import Swarm

LIMIT_S = 120.0
# Exits immediately on SIGTERM, which a bare `sleep` would ignore as PID 1.
_COMMAND = "trap exit TERM; sleep 1000 & wait"
# Listing many tasks is expensive for a manager, so poll less often then.
_MANY = 50
_PAUSE_S, _PAUSE_WITH_MANY_S = 0.005, 0.05


class Service:
    """One service of a swarm, and its tasks as the API shows them.

    `overrides` replace top-level fields of the spec.
    """

    def __init__(
        self, swarm: Swarm, replicas: int, restart_delay_s: int = 0, **overrides: Any
    ) -> None:
        self._swarm = swarm
        self.api = Connection(swarm.socket)
        spec = {
            "Name": f"bench-{secrets.token_hex(4)}",
            "TaskTemplate": {
                "ContainerSpec": {"Image": "busybox", "Command": ["sh", "-c", _COMMAND]},
                "Networks": [{"Target": "host"}],
                "RestartPolicy": {"Condition": "any", "Delay": restart_delay_s * 10**9},
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": {"Parallelism": 1, "Delay": 0},
            **overrides,
        }
        self.id: str = self.api.call("POST", "/services/create", spec)["ID"]

    def update(self, change: Callable[[dict[str, Any]], None]) -> None:
        """Change the spec; retry on a version conflict."""
        while True:
            service = self.api.call("GET", f"/services/{self.id}")
            change(service["Spec"])
            path = f"/services/{self.id}/update?version={service['Version']['Index']}"
            try:
                self.api.call("POST", path, service["Spec"])
            except RuntimeError as error:
                if "out of sequence" not in str(error):
                    raise
            else:
                return

    def scale(self, replicas: int) -> None:
        """Set the number of replicas."""
        self.update(lambda spec: spec["Mode"]["Replicated"].update(Replicas=replicas))

    def tasks(self) -> list[dict[str, Any]]:
        """Return all tasks, including terminated ones."""
        filters = quote(json.dumps({"service": {self.id: True}}))
        tasks: list[dict[str, Any]] = self.api.call("GET", f"/tasks?filters={filters}")
        return tasks

    def running(self) -> list[dict[str, Any]]:
        """Return the tasks whose actual and desired state are both running."""
        return [
            task
            for task in self.tasks()
            if task["Status"]["State"] == task["DesiredState"] == "running"
        ]

    def until_running(self, count: int, is_excluded: Callable[[dict[str, Any]], bool]) -> None:
        """Wait until `count` tasks run, not counting excluded tasks."""
        self.until(lambda: sum(not is_excluded(task) for task in self.running()) == count, count)

    def until(self, condition: Callable[[], bool], count: int = 1) -> None:
        """Poll until the condition holds, less often if `count` is large."""
        deadline_s = time.perf_counter() + LIMIT_S
        pause_s = _PAUSE_WITH_MANY_S if count >= _MANY else _PAUSE_S
        while not condition():
            if time.perf_counter() > deadline_s:
                states = [(task["NodeID"], task["Status"]) for task in self.tasks()]
                raise RuntimeError(f"timed out on {self._swarm.name}: {states}")
            time.sleep(pause_s)

    def remove(self) -> None:
        """Remove the service, and wait until its containers are removed on all nodes."""
        self.api.call("DELETE", f"/services/{self.id}")
        for host in self._swarm.hosts:
            self.until(partial(self._is_gone, Connection(str(host.socket))), _MANY)
        self.api.close()

    def _is_gone(self, api: Connection) -> bool:
        filters = quote(json.dumps({"label": [f"com.docker.swarm.service.id={self.id}"]}))
        return not api.call("GET", f"/containers/json?all=1&filters={filters}")


@contextmanager
def running_service(swarm: Swarm, replicas: int, restart_delay_s: int = 0) -> Iterator[Service]:
    """Yield a service whose tasks all run."""
    service = Service(swarm, replicas, restart_delay_s)
    service.until(lambda: len(service.running()) == replicas, replicas)
    yield service
    service.remove()
