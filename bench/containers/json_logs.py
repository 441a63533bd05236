"""Time Skep and dockerd until a container's JSON log is complete.

Run it with `python -m bench.containers.json_logs`.
"""

from __future__ import annotations

import argparse
import os
import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from bench.harness.servers import Reference, Server, Skep
from tests.integration.node.images import busybox_archive
from tests.support.waiting import wait_until

_TEXT = "x" * 89
_JSON = '{"level":"info","path":"/a?b=1&c=2","user":"Zoë","message":"a \\"quoted\\" word"}'
_LINES = 300_000
_CASES = {
    "lines of 90 bytes": f"yes {_TEXT} | head -n {_LINES}",
    "JSON text to escape": f"yes '{_JSON}' | head -n {_LINES}",
    "one write for each line": f"for i in $(seq {_LINES}); do echo {_TEXT}; done",
}
_LAST_LINE = "the-end"
_TAIL_BYTES = 200


def measure_s(server: Server, script: str) -> float:
    """Return the time from `docker start` until the last line is in the file."""
    command = f"{script}; echo {_LAST_LINE}"
    container = server.docker("create", "--network=none", "busybox", "sh", "-c", command).strip()
    started = time.perf_counter()
    server.docker("start", container)
    path = Path(server.docker("inspect", "-f", "{{.LogPath}}", container).strip())
    wait_until(lambda: _is_complete(path), f"the last line in {path}", 120)
    elapsed_s = time.perf_counter() - started
    assert path.read_bytes().count(b'\\n","stream":"stdout"') == _LINES + 1
    server.remove_containers()
    return elapsed_s


def _is_complete(path: Path) -> bool:
    if not path.exists():
        return False
    with path.open("rb") as file:
        file.seek(max(file.seek(0, os.SEEK_END) - _TAIL_BYTES, 0))
        return _LAST_LINE.encode() in file.read()


def main() -> None:
    """Print the median of each case; the daemons take turns."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    with ExitStack() as stack:
        servers = []
        for daemon in (Skep(["--json-log-files"]), Reference(flags=["--iptables=false"])):
            stack.callback(daemon.stop)
            servers.append(daemon.start())
            servers[-1].docker("load", stdin=busybox_archive())
        print(f"| {_LINES:,} lines | Skep | dockerd | ratio |\n|---|---|---|---|")
        for name, script in _CASES.items():
            samples = [[measure_s(server, script) for server in servers] for _ in range(rounds)]
            skep_s, dockerd_s = map(statistics.median, zip(*samples, strict=True))
            print(f"| {name} | {skep_s:.2f} s | {dockerd_s:.2f} s | {skep_s / dockerd_s:.2f} |")


if __name__ == "__main__":
    main()
