"""Compare exec, cp and port-forward through a follower with the same commands on the task's node.

Local and remote rounds alternate on one task. The three nodes share this machine's cores, so the
remote rates pay for the work of all hops.
"""

from __future__ import annotations

import re
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from bench.managers.store import Report
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm

_SIZE_MIB = 256
_EXEC_ROUNDS = 41
_RATE_ROUNDS = 5
_MAX_ADDED_MS = 15
_MIN_PERCENT = 50
_MAX_GROWTH_MB = 32
_SOURCE_PORT, _SINK_PORT = 9000, 9001
_TASK = f"""
dd if=/dev/urandom of=/file bs=1M count={_SIZE_MIB}; truncate -s 1G /large
nc -ll -p {_SOURCE_PORT} -e dd if=/dev/zero bs=1M count={_SIZE_MIB} status=none &
touch /ready; nc -ll -p {_SINK_PORT} -e dd of=/dev/null bs=1M status=none
"""

Action = Callable[[], object]


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    report = Report()
    with hosts_on_a_lan(3) as hosts:
        _, follower, worker = hosts
        create_swarm(hosts, managers=2, heartbeat="5s")
        load_busybox([worker])
        on_worker = ("--constraint", "node.role==worker")
        create_service(follower, "web", *on_worker, "busybox", "sh", "-c", _TASK)
        name = f"web.1.{wait_for_tasks(follower, 'web', 1)[0]['ID']}"
        worker.docker("exec", name, "sh", "-c", "until [ -e /ready ]; do usleep 50000; done")
        _measure_exec(report, worker, follower, name)
        _measure_cp(report, worker, follower, name)
        _measure_port_forward(report, worker, follower, name)
        _measure_memory(report, worker, follower, name)
    return 1 if report.missed else 0


def _measure_exec(report: Report, worker: Host, follower: Host, name: str) -> None:
    local, remote = (partial(host.docker, "exec", name, "true") for host in (worker, follower))
    report.add_info("first remote exec, which opens the tunnel", _time(remote) * 1000, "ms")
    local_s, remote_s = _compare(local, remote, _EXEC_ROUNDS)
    report.add_info("exec, local", local_s * 1000, "ms")
    report.add("exec, added", (remote_s - local_s) * 1000, "ms", _MAX_ADDED_MS, least=False)


def _measure_cp(report: Report, worker: Host, follower: Host, name: str) -> None:
    inside, outside = f"{name}:/file", str(worker.root / "file")
    for title, paths in (
        ("cp from a task", (inside, outside)),
        ("cp to a task", (outside, inside)),
    ):
        _report_rates(
            report,
            title,
            partial(worker.docker, "cp", *paths),
            partial(follower.docker, "cp", *paths),
        )


def _measure_port_forward(report: Report, worker: Host, follower: Host, name: str) -> None:
    for title, port, transfer in (("from", _SOURCE_PORT, _download), ("to", _SINK_PORT, _upload)):
        with _forward(worker, name, port) as local, _forward(follower, name, port) as remote:
            actions = partial(transfer, local), partial(transfer, remote)
            _report_rates(report, f"port-forward {title} a task", *actions)


def _measure_memory(report: Report, worker: Host, follower: Host, name: str) -> None:
    """Copy 1 GiB to a reader that stalls first; report the largest growth of a process."""
    pids = [*worker.daemon_pids(), *follower.daemon_pids()]
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    before_mb = list(map(_read_peak_mb, pids))
    command = f"docker -H {follower.url} cp {name}:/large - | (sleep 2; cat > /dev/null)"
    subprocess.run(["bash", "-o", "pipefail", "-c", command], check=True)
    growth_mb = max(_read_peak_mb(pid) - mb for pid, mb in zip(pids, before_mb, strict=True))
    report.add("memory growth during a cp of 1 GiB", growth_mb, "MB", _MAX_GROWTH_MB, least=False)


def _report_rates(report: Report, title: str, local: Action, remote: Action) -> None:
    local_s, remote_s = _compare(local, remote, _RATE_ROUNDS)
    report.add_info(f"{title}, local", _SIZE_MIB / local_s, "MiB/s")
    report.add(f"{title}, remote", 100 * local_s / remote_s, "%", _MIN_PERCENT, least=True)


def _compare(local: Action, remote: Action, rounds: int) -> tuple[float, float]:
    """Return the median seconds of both actions."""
    local_s, remote_s = zip(*((_time(local), _time(remote)) for _ in range(rounds)), strict=True)
    return statistics.median(local_s), statistics.median(remote_s)


def _time(action: Action) -> float:
    start_s = time.perf_counter()
    action()
    return time.perf_counter() - start_s


@contextmanager
def _forward(host: Host, name: str, port: int) -> Iterator[int]:
    """Run `skep port-forward`, and yield its local port."""
    command = [sys.executable, "-m", "skep", "port-forward", "-H", host.url, name, f":{port}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            yield int(re.findall(r":(\d+) ->", process.stdout.readline())[0])
        finally:
            process.kill()


def _download(port: int) -> None:
    buffer, received_bytes = bytearray(1 << 20), 0
    with socket.create_connection(("127.0.0.1", port)) as connection:
        while size := connection.recv_into(buffer):
            received_bytes += size
    assert received_bytes == _SIZE_MIB << 20


def _upload(port: int) -> None:
    block = bytes(1 << 20)
    with socket.create_connection(("127.0.0.1", port)) as connection:
        for _ in range(_SIZE_MIB):
            connection.sendall(block)
        connection.shutdown(socket.SHUT_WR)
        assert not connection.recv(1)


def _read_peak_mb(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


if __name__ == "__main__":
    sys.exit(main())
