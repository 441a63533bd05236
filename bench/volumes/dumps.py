"""`python -m bench.volumes.dumps`: time each recipe's dump beside the same without an inventory.

Both run in the server's container, and take turns; each keeps its best round. The stand-in images
get this machine's tools, since BusyBox's are far slower than those of official images.
Needs root, and `packaging/client_programs.sh mysql mongodb mongosh`.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

from bench.managers.store import Report
from tests.integration.databases.servers import Server
from tests.integration.node.conftest import new_node, with_busybox

_TARGET_PERCENT = 110
_LIMIT_S = 900
_TOOLS = ("awk", "base64", "bash", "cat", "cut", "realpath", "tar", "tee")
_SQL_ROWS = """CREATE DATABASE shop; USE shop; CREATE TABLE orders (id int PRIMARY KEY, item text);
    SET /*!80000 cte_max_recursion_depth */ /*M! max_recursive_iterations */ = {rows};
    INSERT INTO orders WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n
    WHERE id < {rows}) SELECT id, sha2(id, 512) FROM n"""
# For each image: the statement that fills the server, and the dump without an inventory.
_CASES = {
    "mariadb:10.11": (_SQL_ROWS, "run_dump --all-databases"),
    "mysql:9": (_SQL_ROWS, "run_dump --all-databases"),
    "mongo:8": (
        "for (let n = 0; n < {rows}; n += 1000) db.orders.insertMany("
        "Array.from(Array(1000), () => Object.fromEntries([['item', 'x'.repeat(128)]])))",
        "as_root mongodump --archive",
    ),
    "redis:8": (
        "seq {rows} | sed 's/.*/SET & &&&&&&&&&&&&&&&&&&&&/' | redis-cli --pipe;"
        "redis-cli CONFIG SET repl-diskless-sync-delay 0",
        "cli --rdb /data/copy.rdb >&2; cat /data/copy.rdb; rm /data/copy.rdb",
    ),
    "app:1": (
        "CREATE TABLE orders AS SELECT value, hex(randomblob(64)) FROM generate_series(1, {rows})",
        "list_contents() { :; }\n{dump}",
    ),
}


def _time(server: Server, script: str) -> float:
    command = ("bash", "-o", "pipefail", "-c", 'bash --posix -c "$0" | cat >/dev/null', script)
    start_s = time.perf_counter()
    server.node.docker("exec", server.name, *command, timeout_s=_LIMIT_S)
    return time.perf_counter() - start_s


def _list_tool_flags() -> tuple[str, ...]:
    """Return the flags that give a container this machine's tools."""
    paths = {f"/usr/local/bin/{name}": shutil.which(name) for name in _TOOLS}
    paths |= {str(path): str(path) for path in Path("/lib").glob("*-linux-gnu")}
    mounts = (f"--volume={source}:{target}:ro" for target, source in paths.items())
    return ("--env=PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin", *mounts)


def main() -> int:
    """Print the results; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.volumes.dumps", description=__doc__)
    parser.add_argument("--rows", type=int, default=3_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=_CASES, nargs="+", default=[*_CASES], metavar="TAG")
    options = parser.parse_args()
    report = Report()
    with with_busybox(new_node()) as node, tempfile.TemporaryDirectory() as folder:
        for tag in options.only:
            fill, plain = _CASES[tag]
            server = Server(node, Path(folder), tag, flags=_list_tool_flags()).start()
            server.ask(fill.format(rows=options.rows), timeout_s=_LIMIT_S)
            database, recipe = server.database, server.database.recipe
            plain = database.build_script(
                "require() { :; }; write_inventory() { :; }",
                recipe.backup_setup,
                plain.replace("{dump}", recipe.dump),
            )
            scripts = (plain, database.build_dump())
            rounds = [[_time(server, s) for s in scripts] for _ in range(options.rounds)]
            plain_s, own_s = map(min, zip(*rounds, strict=True))
            report.add_info(f"{recipe.title}: plain", plain_s, "s")
            name = f"{recipe.title}: with its inventory"
            report.add(name, 100 * own_s / plain_s, "%", _TARGET_PERCENT, least=False)
            node.remove_containers()
            node.remove_volumes()
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
