"""The time that `skep` commands take, beside Python and `docker`.

Run it with `python -m bench.clients.commands`.

Each command runs against a local server with fixed responses, so the time is the client's own.
The commands take turns, which spreads any load on the machine over all of them.
"""

from __future__ import annotations

import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from bench.managers.store import Report
from tests.fakes.scripted_daemon import make_rollout, serve_script

_TARGET_MS = 150
_ROUNDS = 15
_SKEP = str(Path(sys.executable).with_name("skep"))
_COMMANDS = (
    "help",
    "version",
    "rollout ls",
    "rollout ls --format {{.Service}}",
    "rollout status web",
    "stack deploy --help",
    "__complete rollout abort w",
)


def _measure_ms(command: Sequence[str], environment: Mapping[str, str]) -> float:
    started_s = time.perf_counter()
    subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)
    return (time.perf_counter() - started_s) * 1000


def main() -> int:
    """Print the median time of each command; return 1 if one misses the target."""
    commands = {"python, without a program": [sys.executable, "-c", ""]}
    if shutil.which("docker"):
        commands["docker service ls -q"] = ["docker", "service", "ls", "-q"]
    commands |= {f"skep {line}": [_SKEP, *line.split()] for line in _COMMANDS}
    with serve_script() as daemon, tempfile.TemporaryDirectory() as config:
        daemon.responses = {
            "/cluster/rollouts": [make_rollout()],
            "/services/web/rollout": make_rollout(),
            "/services": [],
            "/v1.44/services": [],
        }
        environment = {"PATH": os.environ["PATH"], "DOCKER_HOST": daemon.url, "HOME": config}
        environment["DOCKER_API_VERSION"] = "1.44"
        rounds = [
            [_measure_ms(command, environment) for command in commands.values()]
            for _ in range(_ROUNDS)
        ]
    report = Report()
    for name, times_ms in zip(commands, zip(*rounds, strict=True), strict=True):
        if name.startswith("skep"):
            report.add(name, statistics.median(times_ms), "ms", _TARGET_MS, least=False)
        else:
            report.add_info(name, statistics.median(times_ms), "ms")
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
