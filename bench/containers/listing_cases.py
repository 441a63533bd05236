"""Benchmark large listings, through the API and the CLI, and event throughput."""

from __future__ import annotations

import json
import time
from threading import Thread

from bench.containers.cases import IMAGE, SLEEP, get_rate, seconds
from bench.harness.api import Connection
from bench.harness.measure import Case
from bench.harness.servers import Server
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer

IMAGES = 100
CONTAINERS = 1000
EVENTS = 300


class ListingCases:
    """Cases that expect 100 containers. The image case loads its images on first use."""

    def __init__(self) -> None:
        self._filled: set[str] = set()

    def cases(self) -> list[Case]:
        """Return the cases."""
        return [
            Case("docker ps", "ms", "lower", 1.0, _docker_ps, 7),
            Case("docker stats", "ms", "lower", 1.0, _docker_stats, 3),
            Case("events", "events/s", "higher", 1.0, _events, 3),
            Case("100 images", "req/s", "higher", 2.0, self._hundred_images, 5),
            # Must be last: it leaves 1,000 containers behind.
            Case("docker ps, 1,000", "ms", "lower", 1.0, self._ps_of_thousand, 5),
        ]

    def _ps_of_thousand(self, server: Server) -> float:
        api = Connection(server.socket)
        containers = api.call("GET", "/containers/json?all=1")
        for _ in range(CONTAINERS - len(containers)):
            api.call("POST", "/containers/create", {**SLEEP, "HostConfig": {"NetworkMode": "none"}})
        return 1000 * seconds(lambda: server.docker("ps", "-a"))

    def _hundred_images(self, server: Server) -> float:
        if server.name not in self._filled:
            layer = make_layer([ImageFile("a", b"a")])
            specs = [
                ImageSpec([f"bench/many:{i}"], [layer], {"Labels": {"number": str(i)}})
                for i in range(IMAGES)
            ]
            server.docker("load", "-q", stdin=docker_archive(specs))
            self._filled.add(server.name)
        return get_rate("/images/json")(server)


def _docker_stats(server: Server) -> float:
    return 1000 * seconds(lambda: server.docker("stats", "--no-stream"))


def _docker_ps(server: Server) -> float:
    return 1000 * seconds(lambda: server.docker("ps"))


def _events(server: Server) -> float:
    """Return the events per second that a listener receives from sequential tag requests."""
    listener = Connection(server.socket)
    filters = json.dumps({"event": ["tag"]}).replace('"', "%22").replace(" ", "")
    listener.request("GET", f"/v1.41/events?filters={filters}")
    lines = listener.getresponse()
    reader = Thread(target=lambda: [lines.readline() for _ in range(EVENTS)])
    reader.start()
    api = Connection(server.socket)
    start_s = time.perf_counter()
    for number in range(EVENTS):
        api.call("POST", f"/images/{IMAGE}/tag?repo=bench/tag&tag={number % 10}")
    reader.join()
    return EVENTS / (time.perf_counter() - start_s)
