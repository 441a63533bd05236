"""`python -m bench.volumes.move`: move a PostgreSQL under writes, and copy it beside plain rsync.

The stop lasts from the exit of the old container to the start of the new one. The rates are for the
stopped database, and include a sync: Skep's is that of the whole command `skep volume move`. Needs
root, and a free disk of five times the database's size.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from bench.managers.store import Report
from tests.integration.application.images import save_database
from tests.integration.cluster.host import Host
from tests.integration.cluster.shared_swarm import new_swarm
from tests.integration.cluster.sshd import serve_ssh
from tests.manual import shell
from tests.support.programs import require_program
from tests.support.waiting import wait_until

_PASSWORD = "bench-password"
_FLUSH_LABEL = "skep.move.flush=psql -U postgres -c CHECKPOINT"
_MB_PER_SCALE = 15.7
_CLIENTS = 4
_LIMIT_S = 900
_MAX_STOP_S = 5
_MIN_RATE_PERCENT = 70


def _enter(host: Host) -> list[str]:
    return ["nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}"]


def _start_client(host: Host, program: str, *arguments: str) -> subprocess.Popen[str]:
    """Start a client of the database on this host."""
    variables = {"PGHOST": host.address, "PGUSER": "postgres", "PGPASSWORD": _PASSWORD}
    return subprocess.Popen(
        [*_enter(host), require_program(program, "postgresql"), *arguments],
        env={**os.environ, **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )


def _query(host: Host, sql: str) -> str:
    return _start_client(host, "psql", "-XAtc", sql).communicate()[0].strip()


def _find_container(host: Host) -> str:
    return host.docker("ps", "-q", "--filter=name=^db.1.").stdout.strip()


def _read_time_s(host: Host, container: str, field: str) -> float:
    state = host.get(f"/containers/{container}/json")["State"]
    return datetime.fromisoformat(state[field]).timestamp()


def create_database(manager: Host, source: Host, size_mb: int) -> None:
    """Start PostgreSQL with its default settings on the source, and fill it by pgbench."""
    manager.docker("secret", "create", "password", "-", stdin=_PASSWORD.encode())
    manager.docker(
        *("service", "create", "-d", "--name=db", "--label=skep.stateful=true"),
        *("--secret=password", "--env=POSTGRES_PASSWORD_FILE=/run/secrets/password"),
        *("--mount=type=volume,src=rows,dst=/var/lib/postgresql/data", "--stop-grace-period=5m"),
        *("--publish=mode=host,published=5432,target=5432", "postgres:17"),
    )
    wait_until(lambda: _query(source, "SELECT 1") == "1", "PostgreSQL", _LIMIT_S)
    assert not _start_client(source, "pgbench", "-iqs", str(round(size_mb / _MB_PER_SCALE))).wait()
    _query(source, "CHECKPOINT")


def move_under_writes(report: Report, hosts: list[Host], rate: int, *, only_inserts: bool) -> None:
    """Move the database while pgbench writes, and count the transactions that it has kept."""
    manager, source, target = hosts
    old_container = _find_container(source)
    script = source.root / "insert.sql"
    script.write_text("INSERT INTO pgbench_history VALUES (1, 1, 1, 1, now());")
    flags = ("-n", f"-c{_CLIENTS}", f"-R{rate}", f"-T{_LIMIT_S}")
    load = _start_client(source, "pgbench", *flags, *([f"-f{script}"] if only_inserts else []))
    wait_until(lambda: _query(source, "SELECT 1 FROM pgbench_history LIMIT 1") == "1", "writes")
    start_s = time.time()
    operation = manager.skep("volume", "move", "--detach", "rows", target.hostname).strip()
    output, refused_s = load.communicate(timeout=_LIMIT_S)[0], time.time()
    wait_until(lambda: _query(target, "SELECT 1") == "1", "the moved database", _LIMIT_S)
    outage_s = time.time() - refused_s
    _wait_for_completion(manager, operation)
    committed = int(re.findall(r"actually processed: (\d+)", output)[0])
    kept = int(_query(target, "SELECT count(*) FROM pgbench_history"))
    started_s = _read_time_s(target, _find_container(target), "StartedAt")
    stop_s = started_s - _read_time_s(source, old_container, "FinishedAt")
    size_bytes = int(_query(target, "SELECT pg_database_size('postgres')"))
    report.add_info("database, without its WAL", size_bytes / 1e6, "MB")
    report.add_info("transactions during the copy", committed / (refused_s - start_s), "per s")
    report.add_info("copy while it runs", refused_s - start_s, "s")
    report.add("stop beyond its shutdown and start", stop_s, "s", _MAX_STOP_S, least=False)
    report.add_info("outage for clients", outage_s, "s")
    report.add(f"rows lost of {committed}", max(committed - kept, 0), "", 0, least=False)


def _wait_for_completion(manager: Host, operation: str) -> None:
    def fetch_status() -> dict[str, str]:
        return dict(manager.get(f"/cluster/volume-operations/{operation}"))

    wait_until(lambda: fetch_status()["Phase"] in ("completed", "failed"), "the move", _LIMIT_S)
    status = fetch_status()
    assert status["Phase"] == "completed", status["Message"]
    assert "not flushed" not in str(status), status


@contextmanager
def _serve_rsync(host: Host, volume: Path) -> Iterator[None]:
    config = host.root / "rsyncd.conf"
    config.write_text(f"reverse lookup = no\n[rows]\npath = {volume}\nuid = 0\ngid = 0\n")
    command = ["rsync", "--daemon", "--no-detach", f"--config={config}"]
    with subprocess.Popen([*_enter(host), *command], stdin=subprocess.DEVNULL) as server:
        try:
            wait_until(lambda: "rows" in host.run("rsync", "127.0.0.1::", check=False), "rsyncd")
            yield
        finally:
            server.terminate()


def _time_rsync(target: Host, *arguments: str) -> float:
    copy = target.root / "plain"
    os.sync()
    start_s = time.perf_counter()
    subprocess.run([*_enter(target), "rsync", "-a", *arguments, copy], check=True)
    subprocess.run(["sync", "-f", copy], check=True)
    elapsed_s = time.perf_counter() - start_s
    shutil.rmtree(copy)
    return elapsed_s


def compare_rates(report: Report, manager: Host, source: Host, target: Host) -> None:
    """Copy the stopped database by rsync over SSH, by rsync without encryption, and by Skep."""
    manager.docker("service", "scale", "-d", "db=0")
    wait_until(lambda: not _find_container(source), "PostgreSQL's exit", _LIMIT_S)
    volume, keys = source.root / "data/volumes/rows/_data", source.root / "ssh"
    size_mb = sum(path.stat().st_size for path in volume.rglob("*")) / 1e6
    keys.mkdir()
    with serve_ssh(source, keys, {"LC_ALL": "C"}, source.address) as programs:
        ssh_s = _time_rsync(target, f"--rsh={programs}/ssh", f"node1:{volume}/")
    with _serve_rsync(source, volume):
        plain_s = _time_rsync(target, f"{source.address}::rows/")
    os.sync()
    start_s = time.perf_counter()
    shell.run(manager, f"skep volume move rows {target.hostname}", timeout_s=_LIMIT_S)
    skep_s = time.perf_counter() - start_s
    report.add_info(f"{size_mb:.0f} MB: rsync without encryption", size_mb / plain_s, "MB/s")
    report.add_info(f"{size_mb:.0f} MB: rsync over SSH", size_mb / ssh_s, "MB/s")
    report.add_info(f"{size_mb:.0f} MB: skep volume move", size_mb / skep_s, "MB/s")
    report.add("skep beside SSH", 100 * ssh_s / skep_s, "%", _MIN_RATE_PERCENT, least=True)
    report.add_info("skep beside rsync without encryption", 100 * plain_s / skep_s, "%")


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.volumes.move", description=__doc__)
    parser.add_argument("--size", type=int, default=2000, metavar="MB")
    parser.add_argument("--rate", type=int, default=200, help="transactions per second")
    parser.add_argument("--inserts", action="store_true", help="insert rows, and update none")
    parser.add_argument("--no-flush", action="store_true", help="omit the label skep.move.flush")
    parser.add_argument("--no-rates", action="store_true", help="measure only the stop")
    options = parser.parse_args()
    report = Report()
    with new_swarm(3) as hosts:
        manager, source, target = hosts
        image = save_database("postgres")
        for host in hosts:
            host.docker("load", stdin=image)
        for host in (manager, target):
            manager.docker("node", "update", "--availability=pause", host.hostname)
        create_database(manager, source, options.size)
        if not options.no_flush:
            manager.docker("service", "update", "-d", f"--label-add={_FLUSH_LABEL}", "db")
        manager.docker("node", "update", "--availability=active", target.hostname)
        move_under_writes(report, hosts, options.rate, only_inserts=options.inserts)
        if not options.no_rates:
            manager.skep("volume", "prune", "--yes")
            compare_rates(report, manager, target, source)
    print(f"load average at the end: {os.getloadavg()[0]:.1f}")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
