"""Measure how fast synced secrets follow Vault, and their cost to the leader."""

from __future__ import annotations

import argparse
import os
import signal
import sys
import time
from pathlib import Path

from bench.managers.store import Report
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm
from tests.support.vault_server import VaultServer, run_vault
from tests.support.vault_setup import trust_cluster

_STACKS = 20
_CPU_LIMIT_PERCENT = 2.0
_SHORT_INTERVAL_S = 2
_CHANGES = 5
# At the default interval of one minute, half of the secrets are read in this time.
_WINDOW_S = 27
_IDLE_WINDOW_S = 10
_POLL_S = 0.01


def measure_delay(manager: Host, vault: VaultServer, report: Report) -> None:
    """Change a value just after each sync, which is the worst moment, and time its arrival."""
    path = _create_secret(manager, vault, "fast", "shop", interval=f"{_SHORT_INTERVAL_S}s")
    delays_s = []
    for number in range(_CHANGES):
        old_id = manager.get("/secrets/fast")["ID"]
        vault.write(path, data={"password": f"new-{number}"})
        started_s = time.monotonic()
        while manager.get("/secrets/fast")["ID"] == old_id:
            if time.monotonic() - started_s > 5 * _SHORT_INTERVAL_S:
                break
            time.sleep(_POLL_S)
        delays_s.append(time.monotonic() - started_s)
    manager.docker("secret", "rm", "fast")
    name = f"slowest change, at an interval of {_SHORT_INTERVAL_S} s"
    report.add(name, max(delays_s), "s", _SHORT_INTERVAL_S, least=False)


def measure_cpu(manager: Host, vault: VaultServer, count: int, report: Report) -> None:
    """Compare the manager process with and without secrets, each with a path of its own."""
    idle_percent = _measure_percent(manager, _IDLE_WINDOW_S)
    report.add_info("leader without synced secrets", idle_percent, "% CPU")
    for number in range(count):
        _create_secret(manager, vault, f"secret-{number}", f"stack-{number % _STACKS}")
    applied = _get_applied_index(manager)
    percent = _measure_percent(manager, _WINDOW_S)
    report.add_info(f"leader with {count} synced secrets", percent, "% CPU")
    report.add(
        "cost of the secrets", percent - idle_percent, "% CPU", _CPU_LIMIT_PERCENT, least=False
    )
    report.add("Raft entries meanwhile", _get_applied_index(manager) - applied, "", 0, least=False)


def _create_secret(manager: Host, vault: VaultServer, name: str, stack: str, **options: str) -> str:
    """Store a value in Vault, and create its secret; return its path."""
    path = f"secret/data/{stack}/{name}"
    vault.write(path, data={"password": os.urandom(16).hex()})
    driver = {"Name": "vault", "Options": {"path": path, "field": "password", **options}}
    spec = {"Name": name, "Labels": {NAMESPACE_LABEL: stack}, "Driver": driver}
    with connect_socket(manager.socket).open("POST", "/secrets/create", body=spec):
        return path


def _get_applied_index(manager: Host) -> int:
    return int(manager.get("/cluster/status")["Members"][0]["AppliedIndex"])


def _measure_percent(manager: Host, window_s: float) -> float:
    threads = Path(f"/proc/{manager.manager_pid()}/task")

    def read_cpu_ns() -> int:
        return sum(int(path.read_text().split()[0]) for path in threads.glob("*/schedstat"))

    before_ns = read_cpu_ns()
    time.sleep(window_s)
    return (read_cpu_ns() - before_ns) / 1e9 / window_s * 100


def main() -> int:
    """Run the benchmark; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--secrets", type=int, default=1000)
    args = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # Exit through the context managers, so that the host is removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    with hosts_on_a_lan(1) as hosts, run_vault(hosts[0].network, has_tls=True) as vault:
        create_swarm(hosts, managers=1, heartbeat="5s")
        manager = hosts[0]
        manager.docker("config", "create", "vault-ca", str(vault.ca))
        labels = (f"skep.vault.address={vault.address}", "skep.vault.ca=vault-ca")
        manager.skep("cluster", "label", *labels)
        vault.mount("secret", "kv-v2")
        trust_cluster(vault, manager.skep("identity", "keys", "--format", "pem"))
        measure_delay(manager, vault, report)
        measure_cpu(manager, vault, args.secrets, report)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
