"""`python -m bench.volumes.major_upgrade`: upgrade PostgreSQL 17 to 18, beside a plain pipe.

Skep's stop is the longest gap between two writes that a client has had acknowledged. The plain way
is `pg_dumpall | psql` between two running servers with default settings, on the same data; it
includes no start and no `ANALYZE`. Needs root, and a free disk of eight times the database's size.
"""

from __future__ import annotations

import argparse
import itertools
import os
import re
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from bench.managers.store import Report
from tests.integration.application.machines import Machine
from tests.integration.databases.official import make_image
from tests.integration.databases.upgrades import TIMEOUT_S, Database, run_cluster, run_database
from tests.integration.node.images import ImageSpec, docker_archive

_MAX_PERCENT = 130
_ORDERS_PER_MB = 3_950
_FILL = (
    "CREATE TABLE orders (id bigint PRIMARY KEY, customer int, placed timestamptz, note text)",
    "INSERT INTO orders SELECT n, n::bigint * 7919 % 100003, now() - n * interval '1 s', "
    "repeat(md5(n::text), 5) FROM generate_series(1, {count}) n",
    "CREATE INDEX ON orders (customer)",
    "CREATE INDEX ON orders (placed)",
    "VACUUM ANALYZE",
    "CHECKPOINT",
)


@contextmanager
def record_writes(database: Database) -> Iterator[list[float]]:
    """Yield the times at which the writers' journal grows."""
    times_s: list[float] = []
    stop = threading.Event()

    def watch() -> None:
        count = 0
        while not stop.wait(0.1):
            count, before = len(database.list_acks()), count
            times_s.extend([time.monotonic()] if count > before else [])

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield times_s
    finally:
        stop.set()
        thread.join()


def time_pipe(database: Database) -> float:
    """Return the seconds of `pg_dumpall | psql` over loopback, into a new server."""
    [container] = database.run("skep exec db hostname").split()
    machine = next(m for m in database.cluster.machines if container in m.docker("ps").stdout)
    image = make_image("postgres:18")
    machine.docker(
        "load", stdin=docker_archive([ImageSpec(["plain:18"], image.layers, image.config)])
    )
    variables = ("-e=POSTGRES_PASSWORD=secret", "-e=PGUSER=postgres", "-e=PGPORT=5433")
    machine.docker(
        "run", "-d", "--name=new", f"--net=container:{container}", *variables, "plain:18"
    )
    run = partial(machine.docker, "exec", "new", "sh", "-c", timeout_s=3 * TIMEOUT_S)
    run("until pg_isready -h 127.0.0.1; do sleep 0.2; done")
    os.sync()
    start_s = time.perf_counter()
    run("PGPASSWORD=secret pg_dumpall -h 127.0.0.1 -p 5432 | psql -Xq >/dev/null")
    elapsed_s = time.perf_counter() - start_s
    run("psql -c 'TABLE orders LIMIT 1'")
    machine.docker("rm", "-fv", "new")
    return elapsed_s


def measure(report: Report, size_mb: int, *, has_failover: bool) -> None:
    """Fill a database, copy it by the pipe, and upgrade it."""
    kind = "group" if has_failover else "single server"
    with (
        run_cluster(has_patroni=has_failover, machine_class=Machine) as cluster,
        run_database(cluster, has_failover=has_failover) as database,
    ):
        for statement in _FILL:
            database.query(statement.format(count=size_mb * _ORDERS_PER_MB))
        [size] = database.query("SELECT pg_database_size('postgres')")
        pipe_s = time_pipe(database)
        os.sync()
        with record_writes(database) as times_s:
            output = database.upgrade()
            assert database.check_rows() == 18
    stop_s = max(later - earlier for earlier, later in itertools.pairwise(times_s))
    report.add_info(f"{kind}: database", int(size) / 1e6, "MB")
    report.add_info(f"{kind}: pg_dumpall | psql", pipe_s, "s")
    report.add_info(f"{kind}: announced stop", int(re.findall(r"about (\d+)", output)[0]), "s")
    report.add_info(f"{kind}: stop", stop_s, "s")
    report.add(f"{kind}: stop / pipe", 100 * stop_s / pipe_s, "%", _MAX_PERCENT, least=False)


def main() -> int:
    """Run the benchmark; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=1000, metavar="MB")
    parser.add_argument("--only", choices=("single", "group"))
    arguments, report = parser.parse_args(), Report()
    for kind in [arguments.only] if arguments.only else ["single", "group"]:
        measure(report, arguments.size, has_failover=kind == "group")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
