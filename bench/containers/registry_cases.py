"""Benchmark pull and push with a loopback registry, and another client's pings during a pull."""

from __future__ import annotations

import time
from contextlib import ExitStack
from statistics import median

from bench.containers.cases import seconds
from bench.containers.image_cases import Pinger, image_layers
from bench.harness.measure import Case
from bench.harness.servers import Server
from tests.integration.node.images import ImageSpec, docker_archive
from tests.integration.node.registry import BINARY, RegistryServer, run_registry

NAME = "bench/pull"


class RegistryCases:
    """Cases that use Debian's docker-registry and the load case's image, gzipped."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._registry: RegistryServer | None = None
        self._megabytes = 0.0
        self._loaded: set[str] = set()
        self._worst_ms: dict[str, list[float]] = {}

    def cases(self) -> list[Case]:
        """Return the cases, or none if docker-registry is not installed."""
        if BINARY is None:
            return []
        return [
            Case("pull", "MB/s", "higher", 1.0, self.pull, 3),
            Case("worst ping in pull", "ms", "lower", 1.0, self.worst_ping, 1),
            Case("push", "MB/s", "higher", 1.0, self.push, 3),
        ]

    def pull(self, server: Server) -> float:
        """Return MB/s of `docker pull`, by uncompressed size."""
        name = f"{self._host()}/{NAME}:latest"
        with Pinger(server) as pinger:
            start_s = time.perf_counter()
            server.docker("pull", "-q", name)
            elapsed = time.perf_counter() - start_s
        self._worst_ms.setdefault(server.name, []).append(pinger.worst_ms)
        server.docker("rmi", name)
        return self._megabytes / elapsed

    def push(self, server: Server) -> float:
        """Return MB/s of `docker push` to an empty registry, by uncompressed size."""
        source = f"{self._host()}/{NAME}:latest"
        if server.name not in self._loaded:
            # Load instead of pulling: a daemon may skip layers that came from a registry.
            server.docker("load", "-q", stdin=docker_archive([ImageSpec([source], image_layers())]))
            self._loaded.add(server.name)
        with run_registry() as empty:
            name = f"{empty.host}/{NAME}:latest"
            server.docker("tag", source, name)
            elapsed = seconds(lambda: server.docker("push", "-q", name))
            server.docker("rmi", name)
        return self._megabytes / elapsed

    def worst_ping(self, server: Server) -> float:
        """Return the median of each pull's highest ping latency, in ms."""
        return median(self._worst_ms[server.name])

    def close(self) -> None:
        """Stop the registry."""
        self._stack.close()

    def _host(self) -> str:
        if self._registry is None:
            self._registry = self._stack.enter_context(run_registry())
            layers = image_layers()
            self._megabytes = sum(map(len, layers)) / (1 << 20)
            self._registry.push(NAME, "latest", layers)
        return self._registry.host
