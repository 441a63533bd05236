"""Measure the time that verifying a signature adds to a first deploy, and to a restart.

    python -m bench.signed_images

One node deploys new images from a registry on its LAN, in pairs: one from a repository without a
rule, and one that cosign has signed. A deploy lasts from the request until the container starts;
the manager and the node both verify. A restart is a forced update, with the registry stopped.
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from agent.adapters.unix_http import send_request
from bench.swarm_measure import HEADER, Case, Metric, measure
from bench.swarms import Swarm, swarms
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan_registry import LanRegistry, run_lan_registry
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.node.images import ImageFile, busybox_layer, make_layer
from tests.signing import Cosign
from tests.trust_policies import policy

_DEPLOYS = 11
_RESTARTS = 41
_NOISE_MS = 10
_REPOSITORIES = ("plain", "signed")
_CONFIG = {"Cmd": ["sleep", "3600"], "StopSignal": "KILL"}
_STARTS = "/events?filters=%7B%22event%22%3A%5B%22start%22%5D%7D"


class Deploys:
    """Times deploys of prepared images, alternating which of a pair is first."""

    def __init__(self, manager: Host, registry: LanRegistry, cosign: Cosign) -> None:
        self._manager = manager
        self._round = 0
        self._images: dict[str, list[str]] = {name: [] for name in _REPOSITORIES}
        registry.local.push("plain", "base", [busybox_layer()])
        for number in range(_DEPLOYS + 1):
            for name, images in self._images.items():
                layers = [busybox_layer(), make_layer([ImageFile(name, b"%d" % number)])]
                digest = registry.local.push(name, str(number), layers, config=_CONFIG).manifest
                images.append(f"{registry.host}/{name}:{number}@{digest}")
            cosign.sign(f"{registry.local.host}/signed@{digest}")

    def deploy(self, _swarm: Swarm) -> tuple[float, ...]:
        """Return the milliseconds of two first deploys, and their difference."""
        return self._compare(self._create)

    def restart(self, _swarm: Swarm) -> tuple[float, ...]:
        """Return the milliseconds of two restarts, and their difference."""
        return self._compare(self._force_update)

    def _compare(self, run: Callable[[str], float]) -> tuple[float, ...]:
        self._round += 1
        times_ms = {name: run(name) for name in _REPOSITORIES[:: 1 if self._round % 2 else -1]}
        return times_ms["plain"], times_ms["signed"], times_ms["signed"] - times_ms["plain"]

    def _create(self, name: str) -> float:
        image = self._images[name].pop()
        service = f"{name}{len(self._images[name])}"
        spec = {
            "Name": service,
            "TaskTemplate": {"ContainerSpec": {"Image": image}},
            "UpdateConfig": {"Monitor": 1},
        }
        return self._time_start(service, "/services/create", spec)

    def _force_update(self, name: str) -> float:
        service = self._manager.get(f"/services/{name}0")
        service["Spec"]["TaskTemplate"]["ForceUpdate"] = self._round
        path = f"/services/{name}0/update?version={service['Version']['Index']}"
        return self._time_start(f"{name}0", path, service["Spec"])

    def _time_start(self, service: str, path: str, spec: dict[str, Any]) -> float:
        request = partial(send_request, self._manager.socket)
        with request("GET", _STARTS) as events:
            start_ns = time.time_ns()
            with request("POST", path, spec):
                elapsed_ns: int = json.loads(events.readline())["timeNano"] - start_ns
        wait_for_tasks(self._manager, service, 1)
        return elapsed_ns / 1e6


def _list_metrics(name: str, max_added_ms: float) -> tuple[Metric, ...]:
    return (
        Metric(f"{name}, no rule", "ms"),
        Metric(f"{name}, verified", "ms"),
        Metric(f"{name}, added", "ms", max_value=max_added_ms),
    )


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    with (
        swarms(alone=True) as contenders,
        run_lan_registry(contenders[0].hosts) as registry,
        tempfile.TemporaryDirectory() as directory,
    ):
        manager, cosign = contenders[0].manager, Cosign(Path(directory))
        deploys = Deploys(manager, registry, cosign)
        rules = policy({f"{registry.host}/signed": "refuse release"}, [cosign.signer()])
        (file := Path(directory, "trust.json")).write_bytes(msgspec.json.encode(rules))
        manager.skep("trust", "apply", str(file))
        manager.docker("pull", f"{registry.host}/plain:base")  # later pulls share its layer
        cases = (
            Case("cold", _list_metrics("after `apply`", 100), deploys.deploy, 1),
            Case("deploy", _list_metrics("first deploy", 100), deploys.deploy, _DEPLOYS),
        )
        results = [result for case in cases for result in measure(case, contenders)]
        registry.stop()
        case = Case("restart", _list_metrics("restart", _NOISE_MS), deploys.restart, _RESTARTS)
        results += measure(case, contenders)
    print(HEADER, *(result.line() for result in results), sep="\n")
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
