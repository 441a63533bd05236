"""`make bench-upgrade`: upgrade a cluster of the first release under load, manager by manager.

The load is continuous writes through the other managers, and requests to a published port.
"""

from __future__ import annotations

import base64
import itertools
import os
import secrets
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from bench.managers.store import Report
from skep.api.errors import SkepError
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import FIRST_RELEASE, UpgradableHost, unpack_release
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import configs, create_swarm, leader_of, wait_for_managers

_WEB_SERVER = (
    "busybox", "sh", "-c", "mkdir /w; echo hello > /w/index.html; exec httpd -f -p 80 -h /w",
)  # fmt: skip
_PORT = 8080
_PAUSE_S = 1.5
_RESTART_S = 3.0


class Writer:
    """Writes one config after another; `longest_s` is the longest time without a success."""

    def __init__(self, managers: Sequence[Host]) -> None:
        self.managers = managers
        self.acknowledged: set[str] = set()
        self.longest_s = 0.0
        self._stop = threading.Event()

    def reset(self) -> None:
        """Restart the measurement of the longest pause."""
        self.longest_s, self._last_s = 0.0, time.monotonic()

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write while the block runs."""
        self.reset()
        thread = threading.Thread(target=self._run)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join()

    def _run(self) -> None:
        for number in itertools.count():
            if self._stop.is_set():
                return
            name = f"w{number}-{secrets.token_hex(3)}"
            manager = self.managers[number % len(self.managers)]
            spec = {"Name": name, "Data": base64.b64encode(b"x").decode()}
            try:
                with connect_socket(manager.socket).open("POST", "/configs/create", body=spec):
                    self.acknowledged.add(name)
            except SkepError:
                time.sleep(0.01)
                continue
            now_s = time.monotonic()
            self.longest_s = max(self.longest_s, now_s - self._last_s)
            self._last_s = now_s


def main() -> int:
    """Measure; 1 when a target is missed."""
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    report = Report()
    with tempfile.TemporaryDirectory(prefix="skep-release-") as directory:
        program = unpack_release(FIRST_RELEASE, "0.1.0", Path(directory))
        with hosts_on_a_lan(4, partial(UpgradableHost, program=program)) as hosts:
            _measure(hosts, report)
    return int(report.missed > 0)


def _measure(hosts: Sequence[Host], report: Report) -> None:
    *managers, client = hosts
    create_swarm([*hosts], managers=3, heartbeat="5s")
    load_busybox([*hosts])
    create_service(managers[0], "web", "--replicas", "2", "-p", f"{_PORT}:80", *_WEB_SERVER)
    wait_for_tasks(managers[0], "web", 2)
    before = [host.docker("ps", "-q").stdout for host in hosts]
    leader = leader_of(managers)
    writer = Writer(managers)
    namespace = Path("/run/netns", client.network.namespace(client.number))
    with steady_load(namespace, managers[0].address, _PORT, 50) as stats, writer.writing():
        for host in [*(manager for manager in managers if manager is not leader), leader]:
            assert isinstance(host, UpgradableHost)
            writer.managers = [manager for manager in managers if manager is not host]
            writer.reset()
            start_s = time.monotonic()
            host.change_release(None)
            restart_s = time.monotonic() - start_s
            wait_for_managers(writer.managers[0], 3)
            label = "the leader" if host is leader else host.hostname
            report.add(
                f"longest pause of writes, {label}", writer.longest_s, "s", _PAUSE_S, least=False
            )
            report.add(f"daemon's upgrade, {label}", restart_s, "s", _RESTART_S, least=False)
    lost = writer.acknowledged - configs(managers[0])
    report.add(f"writes lost of {len(writer.acknowledged)}", len(lost), "", 0, least=False)
    report.add(f"requests lost of {stats.sent}", len(stats.lost), "", 0, least=False)
    changed = [host.docker("ps", "-q").stdout for host in hosts] != before
    report.add("containers replaced", int(changed), "", 0, least=False)


if __name__ == "__main__":
    sys.exit(main())
