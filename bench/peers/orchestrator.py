"""The operations that the cases need from each product, and the web service that they deploy."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster

HOSTS = 3
# Nomad would pull an image with the tag `latest`.
IMAGE = "busybox:bench"
# Answers with $VERSION. It exits immediately on SIGTERM, which httpd would ignore as PID 1.
WEB_SERVER = "trap exit TERM; echo $VERSION >/tmp/index.html; httpd -f -h /tmp & wait"
# A write that waits longer is repeated, since it may wait for a dead leader.
WRITE_TIMEOUT_S = 0.5


class Endpoint(NamedTuple):
    """A replica's published port on its host."""

    address: str
    port: int


class Orchestrator(Protocol):
    """One product's cluster, with at most one service. Changes return when they are accepted."""

    hosts: Cluster

    def start(self, managers: int) -> None:
        """Start the hosts, the first ones as managers; return when all managers vote."""

    def wait_for_nodes(self) -> None:
        """Wait until all hosts can run tasks."""

    def deploy(self, replicas: int, version: str) -> None:
        """Create the service: spread over all hosts, each replica with a dynamic host port."""

    def update(self, version: str) -> None:
        """Replace one replica at a time, stop first, without a pause between replicas."""

    def scale(self, replicas: int) -> None:
        """Set the number of replicas."""

    def is_settled(self) -> bool:
        """Return whether the product regards the last change as complete."""

    def list_endpoints(self) -> list[Endpoint]:
        """Return the replicas that the first host reports as in service."""

    def find_leader(self) -> Host:
        """Return the leader's host."""

    def try_write(self, host: Host) -> bool:
        """Store a small new object through a manager; return whether it was acknowledged."""


@dataclass(frozen=True)
class Product:
    """`create` yields a cluster on a number of new hosts, which are not started yet."""

    name: str
    create: Callable[[int], AbstractContextManager[Orchestrator]]
