"""`python -m bench.managers.stalls`: measure how long large requests stop a manager's event loop.

A manager runs alone in a network namespace, and gets stacks of the permitted size. Meanwhile its
health is requested without a pause. A stall is the CPU time of the loop's thread between such a
request and its response, so the load of the machine matters little. Needs root.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from bench.managers.store import Report
from manager.stacks.core.admission import OBJECT_LIMIT
from skep.api.errors import SkepError
from skep.client.connection.api_client import ApiClient
from skep.client.core.endpoint import parse_endpoint

_LIMIT_MS = 100
_ADDRESS = "127.0.0.1:2377"
_TIMEOUT_S = 120


def build_stack(name: str, number: int, tag: str) -> dict[str, Any]:
    """Return a deploy in which each service has host names, a port, a network and a secret."""
    secrets = [{"SecretName": f"{name}_key", "File": {"Name": "key"}}]
    services = [
        {
            "Name": f"{name}_s{n}",
            "Labels": {
                "skep.http.port": "80",
                "skep.http.host": f"s{n}.{name}.test,www.s{n}.{name}.test",
                **({"skep.depends_on": f"s{n - 1}"} if n else {}),
            },
            "Mode": {"Replicated": {"Replicas": 0}},
            "EndpointSpec": {
                "Ports": [{"TargetPort": 80, "PublishedPort": 2000 + number * OBJECT_LIMIT + n}]
            },
            "TaskTemplate": {
                "ContainerSpec": {"Image": f"web:{tag}", "Secrets": secrets},
                "Networks": [{"Target": f"{name}_n{n}"}],
            },
        }
        for n in range(OBJECT_LIMIT)
    ]
    networks = [{"Name": f"{name}_n{n}", "Driver": "overlay"} for n in range(OBJECT_LIMIT)]
    key = {"Name": f"{name}_key", "Data": b64encode(b"key").decode()}
    return {"Spec": {"Name": name, "Services": services, "Networks": networks, "Secrets": [key]}}


class Manager:
    """A running manager."""

    def __init__(self, pid: int, url: str) -> None:
        self._schedstat = Path(f"/proc/{pid}/schedstat")
        self.api = ApiClient(parse_endpoint(url))

    def measure_stall_ms(self, path: str, body: object) -> float:
        """Send a request; return the longest stall until the loops have acted on it too."""
        worst_ms, end_s = 0.0, None
        with ThreadPoolExecutor(1) as pool:
            response = pool.submit(self.api.call, "POST", path, body=body, timeout_s=_TIMEOUT_S)
            while end_s is None or time.monotonic() < end_s:
                before_ms = self._read_cpu_ms()
                self.api.call("GET", "/health/live")
                worst_ms = max(worst_ms, self._read_cpu_ms() - before_ms)
                end_s = end_s or (time.monotonic() + 2 if response.done() else None)
                time.sleep(0.005)
            response.result()
        return worst_ms

    def _read_cpu_ms(self) -> float:
        return int(self._schedstat.read_text().split()[0]) / 1e6


@contextmanager
def run_manager() -> Iterator[Manager]:
    """Run a manager without nodes, and wait until it takes stacks."""
    with tempfile.TemporaryDirectory() as root:
        command = ["unshare", "-n", "sh", "-c", 'ip link set lo up; exec "$@"', "sh"]
        command += [str(Path(sys.executable).with_name("skep")), "manager"]
        command += ["--state-dir", f"{root}/state", "--socket", f"{root}/socket"]
        command += ["--listen", _ADDRESS, "--advertise", _ADDRESS, "--peer", _ADDRESS]
        with subprocess.Popen(
            command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        ) as process:
            try:
                manager = Manager(process.pid, f"unix://{root}/socket")
                _post_when_ready(manager, "/stacks/first/deploy", build_stack("first", 0, "1"))
                yield manager
            finally:
                process.terminate()


def _post_when_ready(manager: Manager, path: str, body: object) -> None:
    end_s = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < end_s:
        with suppress(SkepError):
            manager.api.call("POST", path, body=body, timeout_s=_TIMEOUT_S)
            return
        time.sleep(0.5)
    manager.api.call("POST", path, body=body)


def _wait_until_deployed(manager: Manager, stack: str) -> None:
    end_s = time.monotonic() + _TIMEOUT_S
    while manager.api.get(f"/stacks/{stack}", dict)["Revision"]["State"] != "deployed":
        assert time.monotonic() < end_s, f"stack {stack} is still being deployed"
        time.sleep(0.5)


def main() -> int:
    """Print the longest stall of each request; return 1 if one is too long."""
    report = Report()
    with run_manager() as manager:

        def measure(title: str, path: str, body: object) -> None:
            report.add(title, manager.measure_stall_ms(path, body), "ms", _LIMIT_MS, least=False)

        for number in (1, 2, 3):
            title = f"deploy beside {number * OBJECT_LIMIT} services"
            measure(title, f"/stacks/s{number}/deploy", build_stack(f"s{number}", number, "1"))
        measure("plan, all changed", "/stacks/s1/plan", build_stack("s1", 1, "2"))
        measure("deploy, all changed", "/stacks/s1/deploy", build_stack("s1", 1, "2"))
        _wait_until_deployed(manager, "s1")
        measure("rollback", "/stacks/s1/rollback", {})
        measure(f"rotation for {OBJECT_LIMIT} services", "/secrets/s2_key/rotate", {"Data": "bmV3"})
        pruning = build_stack("s3", 3, "1") | {"Prune": True}
        pruning["Spec"] |= {key: pruning["Spec"][key][:1] for key in ("Services", "Networks")}
        measure("deploy that prunes all but one", "/stacks/s3/deploy", pruning)
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
