"""`make bench-rollouts`: canaries and blue-green switches on hosts in namespaces, ours alone."""

from __future__ import annotations

import argparse
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from agent.adapters.unix_http import send_request
from bench.network_cluster import CLIENT, HEALTH, SERVER, WEB, Bed, swarm_bed
from bench.store import Report
from tests.integration.cluster.steady_client import RequestStats, steady_load
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.node import wait_until
from tests.integration.node.overlay_harness import in_namespace

CASES = ("share", "force", "steady")
_SHARES = (1, 5, 50)
_PORT = 8080
_PAUSE_S = 0.002
_STAY_S = 1.0
"""So long at least each state is served in, before the next change."""
_PATIENCE_S = 180
_LIMIT_MS = 500.0


def share(bed: Bed, report: Report, connections: int) -> None:
    """Count who answers, with one canary beside 20 old tasks."""
    steps = ",".join(f"{each}:pause" for each in _SHARES)
    _begin(bed, 20, "strategy=canary", "replicas=1", f"steps={steps}")
    place, virtual = _client(bed)
    old = _names(bed.running("web", 20))
    for number, wanted in enumerate(_SHARES):
        if number:
            _say(bed, "promote")
        else:
            _update(bed, "canary")
        _until(bed, "paused", wanted)
        # The first ones are not counted: this node may hear of the share a moment later.
        count = connections + connections // 20
        answers = in_namespace(place, lambda number=count: [_heard(virtual) for _ in range(number)])  # type: ignore[misc] # bound
        got = 100 * sum(each not in old for each in answers[-connections:]) / connections
        report.add(f"share of {wanted} %, off by", abs(got - wanted), "points", 1, least=False)
    _end(bed)


def force(bed: Bed, report: Report, rounds: int) -> None:
    """Tell how long old answers go on after a switch, and new ones after its abort."""
    _begin(bed, 3, "strategy=blue-green", "steps=0:pause,100")
    bed.create("looker", "--mode", "global", "--network", "rolled", "--stop-grace-period", "0s",
               "--entrypoint", "sleep", WEB, "100000")  # fmt: skip
    places = [bed.sandbox(each) for each in bed.running("looker", len(bed.hosts))]
    for place in places:
        wait_until(lambda at=place: bool(resolve_addresses(str(at), "web")), "the name")  # type: ignore[misc] # bound
    (virtual,) = resolve_addresses(str(places[0]), "web")
    old = _names(bed.running("web", 3))
    taken_ms: dict[str, list[float]] = {"switch": [], "abort": []}
    for number in range(rounds):
        _update(bed, f"round-{number}")
        _until(bed, "paused", 0)
        for name, verb, ends in (
            ("switch", "promote", lambda each: each not in old),
            ("abort", "abort", lambda each: each in old),
        ):
            taken_ms[name].append(_longest_ms(places, virtual, partial(_say, bed, verb), ends))
        bed.running("web", 3)
    for name, figures in taken_ms.items():
        report.add(f"{name} in force on all nodes, longest", max(figures), "ms", _LIMIT_MS,
                   least=False)  # fmt: skip
        print(f"  median of {rounds}: {sorted(figures)[rounds // 2]:.0f} ms, "
              f"load {os.getloadavg()[0]:.1f}")  # fmt: skip
    _end(bed, "looker")


def steady(bed: Bed, report: Report, rate: float) -> None:
    """Ask through the virtual address and the mesh while versions come and go."""
    _begin(bed, 3, "strategy=canary", "steps=34:pause,100")
    place, virtual = _client(bed)
    mesh = bed.hosts[1].address
    outside_it = bed.space_outside()
    wait_until(lambda: bool(in_namespace(outside_it, lambda: _heard(mesh, _PORT))), "the mesh")
    phases: list[tuple[float, str]] = []

    def phase(name: str) -> None:
        time.sleep(_STAY_S)
        phases.append((time.monotonic(), name))

    with (
        steady_load(place, virtual, 80, rate) as inside,
        steady_load(outside_it, mesh, _PORT, rate) as outside,
    ):
        phase("canary")
        _update(bed, "two")
        _until(bed, "paused", 34)
        phase("abort")
        _say(bed, "abort")
        _alone(bed)
        phase("canary again")
        _update(bed, "three")
        _until(bed, "paused", 34)
        phase("promotion")
        _say(bed, "promote")
        _until(bed, "baking", 100)
        phase("end of the old tasks")
        _say(bed, "complete")
        _alone(bed)
        phase("blue-green set")
        _update(bed, "four", "strategy=blue-green", "steps=0:pause,100")
        _until(bed, "paused", 0)
        phase("switch")
        _say(bed, "promote")
        _until(bed, "baking", 100)
        phase("return")
        _say(bed, "abort")
        _alone(bed)
        phase("at rest")
    for name, account in (("virtual address", inside), ("mesh", outside)):
        _tell(report, name, account, phases)
    _end(bed)


def _begin(bed: Bed, replicas: int, *labels: str) -> None:
    bed.manager.docker("network", "create", "-d", "overlay", "rolled")
    words = [word for each in labels for word in ("--label", f"skep.rollout.{each}")]
    bed.create("web", "--replicas", str(replicas), "--network", "rolled", "-p", f"{_PORT}:80",
               "--stop-signal", "SIGQUIT", *HEALTH, *words, *SERVER)  # fmt: skip
    bed.create("client", "--network", "rolled", *CLIENT)
    bed.running("web", replicas)


def _end(bed: Bed, *others: str) -> None:
    bed.remove("web", "client", *others)
    bed.manager.docker("network", "rm", "rolled")


def _client(bed: Bed) -> tuple[Path, str]:
    """Return the network of the client, and the service's address there."""
    place = bed.sandbox(bed.running("client", 1)[0])
    wait_until(lambda: bool(resolve_addresses(str(place), "web")), "the service's name")
    return place, resolve_addresses(str(place), "web")[0]


def _update(bed: Bed, version: str, *labels: str) -> None:
    words = [word for each in labels for word in ("--label-add", f"skep.rollout.{each}")]
    bed.manager.docker("service", "update", "-d", "--no-resolve-image", *words,
                       "--env-add", f"VERSION={version}", "web")  # fmt: skip


def _say(bed: Bed, verb: str) -> None:
    with send_request(bed.manager.socket, "POST", f"/services/web/rollout/{verb}") as answer:
        answer.read()


def _until(bed: Bed, state: str, percent: int) -> None:
    def is_there() -> bool:
        with send_request(bed.manager.socket, "GET", "/services/web/rollout") as answer:
            found = msgspec.json.decode(answer.read())
        assert found["State"] != "aborted", found["Message"]
        return bool(found["State"] == state and found["Share"] == percent)

    wait_until(is_there, f"{state} at {percent} %", _PATIENCE_S)


def _alone(bed: Bed) -> None:
    """Wait until one side's containers are all that there is."""
    words = ("ps", "-q", "-f", "label=com.docker.swarm.service.name=web")

    def are_three() -> bool:
        return sum(len(each.docker(*words).stdout.split()) for each in bed.hosts) == 3

    wait_until(are_three, "the containers of one side", _PATIENCE_S)


def _names(tasks: list[dict[str, Any]]) -> set[str]:
    return {each["Status"]["ContainerStatus"]["ContainerID"][:12] for each in tasks}


def _heard(address: str, port: int = 80) -> str:
    """Return the name of the container that answers, "" for none."""
    with suppress(OSError, IndexError), socket.create_connection((address, port), 5) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return connection.makefile().read().split()[-1]
    return ""


def _longest_ms(
    places: list[Path], address: str, change: Callable[[], None], is_new: Callable[[str], bool]
) -> float:
    """Return how long after a change was asked for it was in force everywhere."""
    with _looking(places, address, is_new) as last_s:
        began_s = time.monotonic()
        change()
        wait_until(lambda: all(time.monotonic() - each > 1 for each in last_s), "the change", 60)
    return max(max(last_s) - began_s, 0.0) * 1e3


@contextmanager
def _looking(
    places: list[Path], address: str, is_new: Callable[[str], bool]
) -> Iterator[list[float]]:
    """Lend when each place was last answered as before."""
    last_s = [time.monotonic()] * len(places)
    is_over = threading.Event()

    def look(number: int) -> None:
        while not is_over.wait(_PAUSE_S):
            asked_s = time.monotonic()
            heard = _heard(address)
            if not heard or not is_new(heard):
                last_s[number] = asked_s

    threads = [
        threading.Thread(target=in_namespace, args=(place, partial(look, number)))
        for number, place in enumerate(places)
    ]
    for thread in threads:
        thread.start()
    try:
        yield last_s
    finally:
        is_over.set()
        for thread in threads:
            thread.join(60)


def _tell(
    report: Report, name: str, account: RequestStats, phases: list[tuple[float, str]]
) -> None:
    report.add(f"requests lost, {name}", len(account.lost), "", 0, least=False)
    print(
        f"  of {account.sent}, the longest {account.worst_s:.2f} s, load {os.getloadavg()[0]:.1f}"
    )
    for loss in account.lost[:20]:
        during = [each for at_s, each in phases if at_s <= loss.at_s]
        print(f"  lost in {during[-1] if during else 'the beginning'}: {loss.why}, "
              f"after {loss.took_s:.2f} s")  # fmt: skip


def main() -> int:
    """Measure; 1 when a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.rollouts", description=__doc__)
    parser.add_argument("--only", default="", help=f"one of {', '.join(CASES)}")
    parser.add_argument("--connections", type=int, default=10_000, help="for each share")
    parser.add_argument("--rounds", type=int, default=5, help="of a switch and its abort")
    parser.add_argument("--rate", type=float, default=500.0, help="requests/s of steady clients")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # What is interrupted takes its hosts away, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    with swarm_bed(3) as bed:
        if options.only in "share":
            share(bed, report, options.connections)
        if options.only in "force":
            force(bed, report, options.rounds)
        if options.only in "steady":
            steady(bed, report, options.rate)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
