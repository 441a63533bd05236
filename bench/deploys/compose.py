"""Measure the CPU time of reading a compose file of 100 services.

Run it with `python -m bench.deploys.compose`.

The reading may take a third of the 300 ms of a plan. `docker stack config` is timed beside it.
"""

from __future__ import annotations

import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from skep.client.compose.load import load_stack

_SERVICES = 100
_RUNS = 5
_LIMIT_MS = 100
_SERVICE = """\
  app{number}:
    image: registry.example.com/team/app{number}:${{TAG:-1}}
    command: serve --port 80 --name "app {number}"
    environment: {{MODE: production, DATABASE: "postgres://db/app{number}", WORKERS: 4}}
    ports: ["{port}:80"]
    networks: [back]
    volumes: ["data:/data", "./conf:/etc/app:ro"]
    healthcheck: {{test: wget -q -O - localhost, interval: 5s, retries: 3}}
    deploy:
      replicas: 2
      labels: [team=shop, tier=back]
      update_config: {{order: start-first, failure_action: rollback}}
      resources: {{limits: {{cpus: "0.5", memory: 128M}}}}
      placement: {{constraints: [node.role == worker]}}
"""


def build_compose_file() -> str:
    """Return a compose file of 100 services, whose images have the tag $TAG."""
    services = "".join(_SERVICE.format(number=n, port=8000 + n) for n in range(_SERVICES))
    return f"services:\n{services}networks: {{back: }}\nvolumes: {{data: }}\n"


def _time_reading_ms(path: Path) -> float:
    start_s = time.process_time()
    load_stack([str(path)], "shop", {})
    return (time.process_time() - start_s) * 1e3


def _time_command_ms(*command: str | Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1e3


def main() -> int:
    """Print the best times; return 1 if the reading misses its limit."""
    commands = {"skep stack config -q": (sys.executable, "-m", "skep", "stack", "config", "-q")}
    if shutil.which("docker"):
        commands["docker stack config"] = ("docker", "stack", "config")
    with tempfile.TemporaryDirectory(prefix="stack") as directory:
        path = Path(directory, "compose.yaml")
        path.write_text(build_compose_file())
        reading_ms = min(_time_reading_ms(path) for _ in range(_RUNS))
        print(f"{'reading':24}{reading_ms:6.0f} ms  (limit {_LIMIT_MS} ms)")
        for name, command in commands.items():
            best_ms = min(_time_command_ms(*command, "-c", path) for _ in range(_RUNS))
            print(f"{name:24}{best_ms:6.0f} ms")
    return int(reading_ms > _LIMIT_MS)


if __name__ == "__main__":
    sys.exit(main())
