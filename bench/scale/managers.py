"""Start managers without daemons, find their leader, and read what a process consumes."""

from __future__ import annotations

import resource
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.integration.managers.conftest import is_settled
from tests.integration.managers.joining import join
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until


@contextmanager
def run_cluster(
    size: int, release: Path | None = None, python: str | None = None
) -> Iterator[list[ManagerProcess]]:
    """Yield the managers of a new cluster. An error prints the ends of their logs."""
    with tempfile.TemporaryDirectory(prefix="skep-bench-") as directory, ExitStack() as stack:
        managers = [
            ManagerProcess(Path(directory, f"m{n}"), release=release, python=python)
            for n in range(size)
        ]
        for manager in managers:
            stack.callback(manager.kill)
        managers[0].init()
        for manager in managers[1:]:
            join(manager, managers[0])
        wait_until(lambda: is_settled(managers[0], size))
        try:
            yield managers
        except Exception:
            for manager in managers:
                print(manager.log()[-2000:], file=sys.stderr)
            raise


def find_leader(managers: Sequence[ManagerProcess]) -> ManagerProcess:
    """Return the leader, which must be one of these managers."""
    nodes = managers[0].get('/nodes?filters={"role":["manager"]}')
    statuses = [node["ManagerStatus"] for node in nodes]
    (address,) = (status["Addr"] for status in statuses if status.get("Leader"))
    return next(manager for manager in managers if manager.address == address)


def build_spec(name: str, replicas: int, network: str = "none") -> dict[str, object]:
    """Return a typical service spec."""
    return {
        "Name": name,
        "Labels": {"tier": "front"},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "nginx:1.27", "Env": ["A=1", "B=2"]},
            "Networks": [{"Target": network}],
            "RestartPolicy": {"Condition": "any"},
        },
        "Mode": {"Replicated": {"Replicas": replicas}},
    }


def get_pid(manager: ManagerProcess) -> int:
    """Return the process ID of a running manager."""
    assert manager.process is not None
    return manager.process.pid


def read_memory_bytes(pid: int) -> int:
    """Return the resident memory of a process."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize()


def read_cpu_s(pid: int) -> float:
    """Return the CPU time of a process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100
