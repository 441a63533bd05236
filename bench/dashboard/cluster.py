"""A cluster of simulated agents whose tasks keep changing, and `skep dashboard` in front of it."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, get_pid, read_cpu_s, run_cluster
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.integration.managers.conftest import is_settled
from tests.integration.managers.process import ManagerProcess
from tests.support.certificates import make_certificates
from tests.support.ports import free_port
from tests.support.waiting import wait_until

_TIMEOUT_S = 180.0
_UPDATE_DELAY_NS = 250_000_000
_UPDATE_BATCHES = 400


@dataclass
class Shop:
    """The stack `shop`, whose services `web0`, `web1` and so on use the secret `key`."""

    managers: list[ManagerProcess]
    fleet: Fleet
    replicas: int
    client_flags: list[str]

    @property
    def entry(self) -> ManagerProcess:
        """The manager that clients use: the last to join, and so a follower."""
        return self.managers[-1]

    def post(self, target: str, content: Any) -> Any:
        """Send a write, and wait as long as an overloaded manager asks for."""
        while "Retry-After" in (response := self.entry.request("POST", target, content)).headers:
            time.sleep(int(response.headers["Retry-After"]))
        assert response.status < 300, response.body
        return response.json() if response.body else None

    def update(self, name: str, change: Callable[[Any], object]) -> None:
        """Change a service's spec."""
        service = self.entry.get(f"/services/{name}")
        change(service["Spec"])
        self.post(f"/services/{name}/update?version={service['Version']['Index']}", service["Spec"])

    def replace_tasks(self) -> None:
        """Start a rolling update of each service with tasks that has none in progress."""
        mark = int(time.time())
        for service in self.entry.get('/services?filters={"name":["web"]}'):
            if service.get("UpdateStatus", {}).get("State") != "updating":
                self.update(service["ID"], lambda s: s["TaskTemplate"].update(ForceUpdate=mark))

    def read_cpu_s(self) -> float:
        """Return the CPU time of all managers."""
        return sum(read_cpu_s(get_pid(manager)) for manager in self.managers)


@contextmanager
def run_shop(agents: int, tasks: int, services: int) -> Iterator[Shop]:
    """Yield three managers with their agents, once all tasks run."""
    with run_cluster(3) as managers, ExitStack() as stack:
        client_flags = _open_tls_port(managers[-1], managers[0])
        fleet = stack.enter_context(Fleet(managers[0], agents))
        shop = Shop(managers, fleet, tasks // services, client_flags)
        fleet.wait_for_sessions(_TIMEOUT_S)
        secret_id = shop.post("/secrets/create", {"Name": "key", "Data": "eA=="})["ID"]
        for number in range(services):
            shop.post("/services/create", _build_spec(f"web{number}", shop.replicas, secret_id))
        total = services * shop.replicas
        fleet.wait_until(lambda counts: counts.tasks_started >= total, _TIMEOUT_S)
        yield shop


@contextmanager
def serve_dashboard(shop: Shop) -> Iterator[str]:
    """Run `skep dashboard`, and yield its one-time address."""
    skep = Path(sys.executable).with_name("skep")
    command = [str(skep), *shop.client_flags, "dashboard", "--no-open", "--port=0"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stdout is not None, "it is a pipe"
            address = process.stdout.readline().strip()
            assert address, "skep dashboard has failed"
            yield address
        finally:
            process.terminate()


def _open_tls_port(manager: ManagerProcess, peer: ManagerProcess) -> list[str]:
    """Restart a manager as a standalone one with a port for clients; return the clients' flags."""
    files, host = make_certificates(manager.directory), f"tcp://127.0.0.1:{free_port()}"

    def list_flags(name: str) -> list[str]:
        key_pair = (f"--tlscert={files}/{name}.pem", f"--tlskey={files}/{name}-key.pem")
        return [f"--host={host}", f"--tlscacert={files}/ca.pem", *key_pair]

    manager.stop()
    startup = manager.start(
        "--peer", peer.address, "--peer", manager.address, *list_flags("server")
    )
    assert startup.get("ready"), startup
    wait_until(lambda: is_settled(manager, 3))
    return ["--tlsverify", *list_flags("client")]


def _build_spec(name: str, replicas: int, secret_id: str) -> dict[str, Any]:
    spec: dict[str, Any] = build_spec(name, replicas)
    file = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o400}
    secret = {"SecretID": secret_id, "SecretName": "key", "File": file}
    spec["TaskTemplate"]["ContainerSpec"]["Secrets"] = [secret]
    spec["Labels"][NAMESPACE_LABEL] = "shop"
    parallelism = max(replicas // _UPDATE_BATCHES, 1)
    spec["UpdateConfig"] = {"Parallelism": parallelism, "Delay": _UPDATE_DELAY_NS, "Monitor": 10**6}
    return spec
