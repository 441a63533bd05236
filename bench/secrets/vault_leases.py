"""Count the leases that are left after 100 crashing tasks, with the real Vault and PostgreSQL.

    python -m bench.secrets.vault_leases

The tasks of a service on three nodes exit as soon as they start. Halfway, one daemon is killed and
started again. All TTLs are an hour, so only a revocation ends a lease.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable

from bench.managers.store import Report
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, tasks
from tests.integration.cluster.swarm import create_swarm
from tests.support.postgres_server import run_postgres
from tests.support.vault_server import run_vault
from tests.support.vault_setup import trust_cluster
from tests.support.waiting import wait_until

_REPLICAS = 20
_RESTARTS = 4
_TASKS = _REPLICAS * (_RESTARTS + 1)
_PATH = "database/creds/web"
_LIMIT_S = 120.0
_REVOCATION_LIMIT_S = 10.0
_POLL_S = 0.05


def start_crashing_service(manager: Host) -> None:
    """Create a service whose tasks have a user name and a password, and fail at once."""
    for field in ("username", "password"):
        labels = (f"--label=skep.vault.{label}" for label in (f"path={_PATH}", f"field={field}"))
        manager.docker(
            "secret", "create", "--driver=vault", "--label=skep.vault.mode=leased", *labels, field
        )
    manager.docker("swarm", "update", f"--task-history-limit={_RESTARTS + 1}")
    create_service(
        manager, "web", f"--replicas={_REPLICAS}", "--secret=username", "--secret=password",
        "--restart-delay=0s", f"--restart-max-attempts={_RESTARTS}", "--no-resolve-image",
        "busybox", "false",
    )  # fmt: skip


def wait_for_crashes(manager: Host, count: int) -> None:
    """Wait until this many tasks have failed."""
    wait_until(
        lambda: sum(task["Status"]["State"] == "failed" for task in tasks(manager, "web")) >= count,
        f"{count} failed tasks",
        _LIMIT_S,
    )


def time_revocations(count_leases: Callable[[], int]) -> float:
    """Return the seconds until no lease is left, or the limit."""
    start_s = time.monotonic()
    while count_leases() and time.monotonic() - start_s < _REVOCATION_LIMIT_S:
        time.sleep(_POLL_S)
    return time.monotonic() - start_s


def main() -> int:
    """Run the benchmark; return 1 if a target is missed."""
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # Exit through the context managers, so that the hosts are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    with (
        hosts_on_a_lan(3) as hosts,
        run_vault(hosts[0].network) as vault,
        run_postgres(hosts[0].network) as postgres,
    ):
        manager = hosts[0]
        create_swarm(hosts, managers=1, heartbeat="20s")
        load_busybox(hosts)
        manager.skep("cluster", "label", f"skep.vault.address={vault.address}")
        keys = manager.skep("identity", "keys", "--format", "pem")
        trust_cluster(vault, keys, task_policy=f'path "{_PATH}" {{ capabilities = ["read"] }}')
        postgres.query("create sequence created")
        postgres.add_to_vault(vault, "web", default_ttl="1h")
        statements = vault.read("database/roles/web")["creation_statements"]
        vault.write(
            "database/roles/web", creation_statements=[*statements, "select nextval('created')"]
        )

        start_crashing_service(manager)
        wait_for_crashes(manager, _TASKS // 2)
        hosts[1].crash()
        hosts[1].start()
        wait_for_crashes(manager, _TASKS)

        elapsed_s = time_revocations(lambda: len(vault.list_leases(_PATH)))
        taken = int(postgres.query("select last_value from created"))
        report.add_info(f"leases taken by {_TASKS} crashing tasks", taken, "leases")
        report.add("leases left", len(vault.list_leases(_PATH)), "leases", 0, least=False)
        report.add("database users left", len(postgres.list_vault_users()), "users", 0, least=False)
        report.add_info("tokens left", len(vault.list_leases("auth/jwt/login")), "tokens")
        report.add_info("last revocation after the last crash", elapsed_s, "s")
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
