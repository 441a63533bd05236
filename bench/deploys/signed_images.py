"""Measure the time that verifying a signature adds to a first deploy, and to a restart.

    python -m bench.deploys.signed_images

One node deploys new images from a registry on its LAN, in pairs: one from a repository without a
rule, and one that is signed: by cosign with a key, or without a key at a private Sigstore instance.
A deploy lasts from the request until the container starts; the manager and the node both verify.
A restart is a forced update, with the registry stopped.
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from bench.harness.swarms import Swarm, swarms
from bench.swarm.measure import HEADER, Case, Metric, Result, measure
from skep.api.types.distribution.trust import Signer
from skep.client.connection.api_client import connect_socket
from skep.signatures.core.raw_signature import SignatureFormat
from tests.fakes.signatures import push_signatures
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan_registry import LanRegistry, run_lan_registry
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.node.images import ImageFile, busybox_layer, make_layer
from tests.support.private_sigstore import PrivateSigstore, keyless_signer
from tests.support.signing import Cosign
from tests.support.trust_policies import policy

_DEPLOYS = 11
_RESTARTS = 41
_NOISE_MS = 10
_CONFIG = {"Cmd": ["sleep", "3600"], "StopSignal": "KILL"}
_STARTS = "/events?filters=%7B%22event%22%3A%5B%22start%22%5D%7D"


class Deploys:
    """Times deploys of prepared images, alternating which of a pair is first."""

    def __init__(
        self, manager: Host, registry: LanRegistry, kind: str, sign: Callable[[str], object]
    ) -> None:
        self._manager = manager
        self._repositories = f"plain-{kind}", kind
        self._round = 0
        self._images: dict[str, list[str]] = {name: [] for name in self._repositories}
        for number in range(_DEPLOYS + 1):
            for name, images in self._images.items():
                layers = [busybox_layer(), make_layer([ImageFile(name, b"%d" % number)])]
                digest = registry.local.push(name, str(number), layers, config=_CONFIG).manifest
                images.append(f"{registry.host}/{name}:{number}@{digest}")
            sign(digest)

    def deploy(self, _swarm: Swarm) -> tuple[float, ...]:
        """Return the milliseconds of two first deploys, and their difference."""
        return self._compare(self._create)

    def restart(self, _swarm: Swarm) -> tuple[float, ...]:
        """Return the milliseconds of two restarts, and their difference."""
        return self._compare(self._force_update)

    def _compare(self, run: Callable[[str], float]) -> tuple[float, ...]:
        self._round += 1
        order = self._repositories[:: -1 if self._round % 2 else 1]
        times_ms = {name: run(name) for name in order}
        plain_ms, signed_ms = (times_ms[name] for name in self._repositories)
        return plain_ms, signed_ms, signed_ms - plain_ms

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
        request = connect_socket(self._manager.socket).open
        with request("GET", _STARTS) as events:
            start_ns = time.time_ns()
            with request("POST", path, body=spec):
                elapsed_ns: int = json.loads(events.readline())["timeNano"] - start_ns
        wait_for_tasks(self._manager, service, 1)
        return elapsed_ns / 1e6


def _list_metrics(name: str, max_added_ms: float | None) -> tuple[Metric, ...]:
    return (
        Metric(f"{name}, no rule", "ms"),
        Metric(f"{name}, verified", "ms"),
        Metric(f"{name}, added", "ms", max_value=max_added_ms),
    )


def _measure_signer(
    swarm: Swarm, registry: LanRegistry, signer: Signer, sign: Callable[[str], object]
) -> list[Result]:
    """Measure one signer. `sign` signs a digest in the repository of the signer's name."""
    manager, kind = swarm.manager, signer.Name
    deploys = Deploys(manager, registry, kind, sign)
    rules = policy({f"{registry.host}/{kind}": f"refuse {kind}"}, [signer])
    (file := manager.root / "trust.json").write_bytes(msgspec.json.encode(rules))
    manager.skep("trust", "apply", str(file))
    # Right after `apply`, the processes that verify keyless signatures are still starting.
    cold_limit_ms = None if signer.Keyless else 100
    cases = (
        Case("cold", _list_metrics(f"{kind}: after `apply`", cold_limit_ms), deploys.deploy, 1),
        Case("deploy", _list_metrics(f"{kind}: first deploy", 100), deploys.deploy, _DEPLOYS),
    )
    results = [result for case in cases for result in measure(case, [swarm])]
    registry.stop()
    case = Case("restart", _list_metrics(f"{kind}: restart", _NOISE_MS), deploys.restart, _RESTARTS)
    results += measure(case, [swarm])
    registry.start()
    return results


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    with (
        swarms(alone=True) as (swarm, *_),
        run_lan_registry(swarm.hosts) as registry,
        tempfile.TemporaryDirectory() as directory,
    ):
        cosign, sigstore = Cosign(Path(directory)), PrivateSigstore()

        def sign_with_key(digest: str) -> None:
            cosign.sign(f"{registry.local.host}/key@{digest}")

        def sign_keyless(digest: str) -> None:
            proof = sigstore.sign(SignatureFormat.COSIGN_BUNDLE, digest)
            push_signatures(registry.local, [proof], digest, "keyless")

        registry.local.push("plain", "base", [busybox_layer()], config=_CONFIG)
        # The first task of a node is slower, and later pulls share this image's layer.
        base = f"{registry.host}/plain:base"
        swarm.manager.docker("service", "create", "-d", "--name=base", base)
        wait_for_tasks(swarm.manager, "base", 1)
        keyless = replace(keyless_signer(sigstore.instance), Name="keyless")
        results = _measure_signer(swarm, registry, cosign.signer("key"), sign_with_key)
        results += _measure_signer(swarm, registry, keyless, sign_keyless)
    print(HEADER, *(result.line() for result in results), sep="\n")
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
