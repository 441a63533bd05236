"""Measure how long a new secret takes to reach 100 tasks on three nodes, without a restart.

    python -m bench.secrets.reload

The clock starts before the request that rotates the secret. It stops when every task has read the
new value in its signal handler, and has created a file named after it. For comparison, the last row
has the same rotation with the default change mode, which replaces all tasks at once.
"""

from __future__ import annotations

import base64
import sys
import tempfile
import time
from itertools import count
from pathlib import Path

from bench.harness.swarms import Swarm, swarms
from bench.swarm.measure import HEADER, Case, Metric, measure
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.services import create_service, remove_services, running_tasks
from tests.support.waiting import wait_until

_TASKS = 100
_ROUNDS = 5
_LIMIT_S = 120.0
_POLL_S = 0.01
_SCRIPT = """
report() { read value < /run/secrets/key; : > /out/$value.$HOSTNAME; }
trap report HUP; report; sleep 100000 & while :; do wait; done
"""


class Service:
    """A service whose tasks report each value of their secret in the directory `out`."""

    def __init__(self, swarm: Swarm, mode: str, out: Path) -> None:
        self._manager, self._name, self._out = swarm.manager, mode, out
        self._values = (f"{mode}{number}" for number in count())
        value = next(self._values)
        self._manager.docker("secret", "create", mode, "-", stdin=value.encode())
        create_service(
            self._manager, mode, f"--replicas={_TASKS}", f"--secret=source={mode},target=key",
            f"--label=skep.secrets.change-mode={mode}", "--update-parallelism=0",
            "--update-monitor=1ms", "--no-resolve-image", f"--mount=type=bind,src={out},dst=/out",
            "busybox", "sh", "-c", _SCRIPT,
        )  # fmt: skip
        self._wait_for_value(value)
        wait_until(lambda: len(self._list_task_ids()) == _TASKS, "the tasks", _LIMIT_S)

    def rotate(self, _swarm: Swarm) -> tuple[float, ...]:
        """Return the seconds until all tasks have a new value, and how many were replaced."""
        value, task_ids = next(self._values), self._list_task_ids()
        body = {"Data": base64.b64encode(value.encode()).decode()}
        start = time.perf_counter()
        with connect_socket(self._manager.socket).open(
            "POST", f"/secrets/{self._name}/rotate", body=body
        ):
            self._wait_for_value(value)
        elapsed_s = time.perf_counter() - start
        wait_until(self._is_updated, "the update", _LIMIT_S)
        return elapsed_s, len(task_ids - self._list_task_ids())

    def _wait_for_value(self, value: str) -> None:
        deadline = time.perf_counter() + _LIMIT_S
        while sum(1 for _ in self._out.glob(f"{value}.*")) < _TASKS:
            if time.perf_counter() > deadline:
                raise TimeoutError(f"not all tasks have reported {value}")
            time.sleep(_POLL_S)

    def _is_updated(self) -> bool:
        status = self._manager.get(f"/services/{self._name}").get("UpdateStatus") or {}
        return status.get("State") == "completed"

    def _list_task_ids(self) -> set[str]:
        return {task["ID"] for task in running_tasks(self._manager, self._name)}


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    reload_metrics = (
        Metric(f"new value in {_TASKS} tasks", "s", max_value=1),
        Metric("tasks replaced", "count", max_value=0),
    )
    with swarms(3, alone=True) as contenders, tempfile.TemporaryDirectory() as directory:
        (swarm,) = contenders
        rotate = Service(swarm, "signal", Path(directory)).rotate
        # In the warm-up round, the youngest tasks are not yet old enough for a signal.
        case = Case("reload", reload_metrics, rotate, _ROUNDS, needs_warmup=True, nodes=3)
        results = measure(case, contenders)
        remove_services(swarm.hosts)
        rotate = Service(swarm, "restart", Path(directory)).rotate
        case = Case("restart", (Metric("the same by restarts", "s"),), rotate, 1, nodes=3)
        results += measure(case, contenders)
    print(HEADER, *(result.line() for result in results), sep="\n")
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
