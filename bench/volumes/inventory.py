"""`python -m bench.volumes.inventory`: time PostgreSQL's dump beside plain `pg_dumpall`.

It also times the recipe's load, with its comparison and statistics, beside plain `psql` on a server
that already runs. The sides take turns, and each keeps its best round. Needs root.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from bench.managers.store import Report
from tests.integration.databases.postgres_servers import Server, load_images
from tests.integration.node.conftest import new_node, with_busybox

_TARGET_PERCENT = 110
_ROW_BYTES = 175


def fill(server: Server, size_mb: int) -> None:
    """Create 50 tables with an index, each a fifth smaller than the one before."""
    server.sql(
        "".join(
            f"""CREATE TABLE t{n} AS SELECT n AS id, now() AS at, n * 1.5 AS price,
                repeat(md5(n::text), 4) AS note
                FROM generate_series(1, {int(size_mb * 1e6 / _ROW_BYTES * 0.2 * 0.8**n)}) n;
            ALTER TABLE t{n} ADD PRIMARY KEY (id);"""
            for n in range(50)
        )
        + "VACUUM ANALYZE; CHECKPOINT;"
    )


def _time(action: Callable[[], object]) -> float:
    os.sync()
    start_s = time.perf_counter()
    action()
    return time.perf_counter() - start_s


def time_round(source: Server) -> tuple[float, float, float, float]:
    """Return the times of the plain dump, the recipe's dump, the plain load and the recipe's."""
    node, plain, loaded = source.node, *(Server(source.node, source.folder) for _ in range(2))
    plain.start()
    dump = source.folder / "dump"
    dump.unlink(missing_ok=True)
    plain_dump_s = _time(lambda: source.dump("pg_dumpall -U postgres"))
    plain_load_s = _time(lambda: plain.shell("psql -qU postgres </dumps/dump", timeout_s=600))
    node.docker("rm", "-f", plain.name)
    dump.unlink()
    dump_s = _time(source.dump)
    load_s = _time(lambda: loaded.load().check_returncode())
    node.docker("volume", "rm", plain.name, loaded.name)
    return plain_dump_s, dump_s, plain_load_s, load_s


def main() -> int:
    """Print the results; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(prog="bench.volumes.inventory", description=__doc__)
    parser.add_argument("--size", type=int, default=1000, metavar="MB")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with with_busybox(new_node()) as node, tempfile.TemporaryDirectory() as folder:
        load_images(node, 17)
        source = Server(node, Path(folder)).start()
        fill(source, options.size)
        rounds = [time_round(source) for _ in range(options.rounds)]
    plain_dump_s, dump_s, plain_load_s, load_s = map(min, zip(*rounds, strict=True))
    report = Report()
    report.add_info(f"pg_dumpall: {options.size} MB", plain_dump_s, "s")
    percent = 100 * dump_s / plain_dump_s
    report.add("the dump with its inventory", percent, "%", _TARGET_PERCENT, least=False)
    report.add_info("psql", plain_load_s, "s")
    report.add_info("the load with its comparison", 100 * load_s / plain_load_s, "%")
    print(f"load average at the end: {os.getloadavg()[0]:.1f}")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
