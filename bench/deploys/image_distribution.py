"""Time a large image's way to ten nodes on slow links.

Run it with `python -m bench.deploys.image_distribution`.

A manager, ten workers and a registry each have a link of 100 Mbit/s in both directions. A time is
from `docker service create` until all tasks run. The manager runs no task, so its traffic is that
of the leader alone. Needs root, and a free disk of 25 times the image's size.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from bench.harness.swarm_registry import (
    list_serving_tasks,
    make_random_layer,
    swarms_with_registries,
)
from bench.harness.swarms import Swarm
from bench.managers.store import Report
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan_registry import LanRegistry
from tests.integration.node.images import ImageSpec, busybox_layer, docker_archive
from tests.support.waiting import wait_until

_RATE_MBIT = 100
_LAYER_SHARES = (0.4, 0.3, 0.15, 0.1, 0.05)
_FILE_BYTES = 250_000
_LIMIT_S = 900
# The large image adds 450 MB, of which a constant use of memory shows next to nothing.
_MAX_GROWTH_MB = 16


@dataclass(frozen=True)
class Transfer:
    """The cost of starting one service. `daemon_mb` is the highest peak among the workers."""

    elapsed_s: float
    cpu_s: float
    daemon_mb: float
    leader_mb: float
    leader_traffic_mb: float


def make_layers(name: str, size_mb: int) -> list[bytes]:
    """Return busybox and five incompressible layers of different sizes."""
    sizes = [round(share * size_mb * 1e6) for share in _LAYER_SHARES]
    layers = [
        make_random_layer(f"{name}{number}", size, size // _FILE_BYTES + 1)
        for number, size in enumerate(sizes)
    ]
    return [busybox_layer(), *layers]


def distribute(swarm: Swarm, image: str, node_count: int) -> Transfer:
    """Run an image on one worker or on all, and then remove it from the workers."""
    manager, *workers = swarm.hosts
    daemons, leader = [host.daemon_pids()[0] for host in workers], manager.daemon_pids()[-1]
    constraint = f"node.hostname=={workers[0].hostname}" if node_count == 1 else "node.role==worker"
    flags = ("--detach", "--name=app", "--mode=global", "--init", f"--constraint={constraint}")
    os.sync()
    for pid in (*daemons, leader):
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    traffic_mb, cpu_s, start_s = _read_traffic_mb(manager), swarm.cpu_s(), time.perf_counter()
    manager.docker("service", "create", *flags, image, "sleep", "3600")
    wait_until(lambda: len(list_serving_tasks(swarm)) == node_count, "the tasks", _LIMIT_S)
    transfer = Transfer(
        elapsed_s=time.perf_counter() - start_s,
        cpu_s=swarm.cpu_s() - cpu_s,
        daemon_mb=max(map(_read_peak_mb, daemons)),
        leader_mb=_read_peak_mb(leader),
        leader_traffic_mb=_read_traffic_mb(manager) - traffic_mb,
    )
    manager.docker("service", "rm", "app")
    with ThreadPoolExecutor(len(workers)) as pool:
        list(pool.map(_remove_images, workers))
    return transfer


def _remove_images(host: Host) -> None:
    def is_empty() -> bool:
        host.docker("image", "prune", "--all", "--force")
        return not host.get("/images/json")

    wait_until(lambda: not host.get("/containers/json?all=1"), "the container's removal", 60)
    wait_until(is_empty, "the images' removal", 60)


def _read_peak_mb(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def _read_traffic_mb(host: Host) -> float:
    (link,) = json.loads(host.run("ip", "-json", "-stats", "link", "show", "eth0"))
    return float(link["stats64"]["rx"]["bytes"] + link["stats64"]["tx"]["bytes"]) / 1e6


def _count_requests(registry: LanRegistry, layers: Sequence[str]) -> list[int]:
    """Return how often the registry has been asked for each layer."""
    log = registry.log.read_text()
    return [log.count(f"/v2/large/blobs/{digest} ") for digest in layers]


def measure_registry_image(
    report: Report, swarm: Swarm, registry: LanRegistry, layers: Sequence[bytes]
) -> tuple[Transfer, Transfer]:
    """Pull the large image on one node and on all; return both transfers."""
    name, count, image = swarm.name, len(swarm.hosts) - 1, f"{registry.host}/large:1"
    digests = registry.local.push("large", "1", layers).layers
    one = distribute(swarm, image, 1)
    report.add_info(f"{name}: one node", one.elapsed_s, "s")
    before = _count_requests(registry, digests)
    many = distribute(swarm, image, count)
    report.add_info(f"{name}: {count} nodes", many.elapsed_s, "s")
    report.add_info("  CPU time of all daemons", many.cpu_s, "s")
    after = _count_requests(registry, digests)
    requests = max(new - old for old, new in zip(before, after, strict=True))
    for title, value, unit, target in (
        ("  beside one node", many.elapsed_s / one.elapsed_s, "times", 2),
        ("  most requests to the registry for a layer", requests, "", 1),
    ):
        if name == "skep":
            report.add(title, value, unit, target, least=False)
        else:
            report.add_info(title, value, unit)
    report.add_info("  the leader's traffic", many.leader_traffic_mb, "MB")
    return one, many


def measure_skep(
    report: Report, swarm: Swarm, registry: LanRegistry, layers: Sequence[bytes], size_mb: int
) -> None:
    """Measure a small image, the large one, and the large one as a local image of the manager."""
    count = len(swarm.hosts) - 1
    registry.local.push("small", "1", make_layers("small", size_mb // 10))
    small = distribute(swarm, f"{registry.host}/small:1", count)
    one, large = measure_registry_image(report, swarm, registry, layers)
    for title, small_mb, large_mb in (
        ("a daemon", small.daemon_mb, large.daemon_mb),
        ("the leader", small.leader_mb, large.leader_mb),
    ):
        report.add_info(f"peak memory of {title}, {size_mb // 10} MB", small_mb, "MB")
        limit_mb = round(small_mb + _MAX_GROWTH_MB)
        report.add(f"peak memory of {title}, {size_mb} MB", large_mb, "MB", limit_mb, least=False)
    image = f"{registry.host}/local:1"  # this registry answers that it lacks the name
    swarm.manager.docker("load", stdin=docker_archive([ImageSpec([image], layers)]))
    local = distribute(swarm, image, count)
    report.add_info(f"skep: a local image to {count} nodes", local.elapsed_s, "s")
    report.add("  beside one node", local.elapsed_s / one.elapsed_s, "times", 2, least=False)
    report.add_info("  sent and received by its node", local.leader_traffic_mb, "MB")


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.deploys.image_distribution", description=__doc__)
    parser.add_argument("--size", type=int, default=500, metavar="MB")
    parser.add_argument("--nodes", type=int, default=10)
    parser.add_argument(
        "--dockerd", action="store_true", help="measure dockerd too: nine more minutes for 500 MB"
    )
    options = parser.parse_args()
    report, layers = Report(), make_layers("large", options.size)
    with swarms_with_registries(options.nodes + 1, alone=not options.dockerd) as pairs:
        for swarm, registry in pairs:
            swarm.manager.network.limit_rate(_RATE_MBIT)
            if swarm.name == "skep":
                measure_skep(report, swarm, registry, layers, options.size)
            else:
                measure_registry_image(report, swarm, registry, layers)
    print(f"load average at the end: {os.getloadavg()[0]:.1f}")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
