"""`python -m bench.volumes.writers`: the share of `docker run` that the check of writers takes.

The check costs less than two runs differ, so it is timed in this process, with the engine's code
and an index of many tasks. Its time is divided by that of `docker run` on a real, empty daemon.
Exits with 1 if a share is over the budget.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial

from bench.containers.cases import seconds
from bench.harness.servers import Skep
from engine.containers.create import create
from engine.containers.exclusive_mounts import admit_writer, with_real_paths
from engine.containers.writers import to_writer
from engine.runtime.adapters.container_files import resolve_paths
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from skep.api.writers import GUARD_LABELS, WritableMount, Writer, build_accesses
from tests.fakes.node import Daemon, Machine
from tests.integration.node.images import busybox_archive

_BUDGET = 0.02
_TASK_COUNTS = (0, 100, 1000)
_CHECKS = 500


def main() -> int:
    """Print the share for each kind of mount and each number of tasks."""
    parser = argparse.ArgumentParser(prog="bench.volumes.writers", description=__doc__)
    parser.add_argument("--runs", type=int, default=30, help="runs of `docker run` for each mount")
    runs, shares = parser.parse_args().runs, []
    with tempfile.TemporaryDirectory() as folder:
        cases = {
            "no mount": [],
            "a task's volume": ["volume-0:/data"],
            "a folder": [f"{folder}/other:/data"],
            "the parent of all tasks' folders": [f"{folder}:/data"],
        }
        for (name, binds), run_s in zip(cases.items(), [*_time_runs(cases, runs)], strict=True):
            for count in _TASK_COUNTS:
                check_s = asyncio.run(_time_check(binds, folder, count))
                shares.append(check_s / run_s)
                print(
                    f"{name:33}{count:5} tasks  {check_s * 1e3:6.3f} of {run_s * 1e3:4.0f} ms  "
                    f"{shares[-1]:.2%}"
                )
    return int(max(shares) >= _BUDGET)


def _time_runs(cases: dict[str, list[str]], runs: int) -> Iterator[float]:
    daemon = Skep()
    try:
        server = daemon.start()
        server.docker("load", stdin=busybox_archive())
        for binds in cases.values():
            flags = [f"--volume={bind}" for bind in binds]
            run = partial(server.docker, "run", "--rm", *flags, "busybox", "true")
            yield statistics.median(seconds(run) for _ in range(runs))
    finally:
        daemon.stop()


async def _time_check(binds: list[str], folder: str, task_count: int) -> float:
    """Return the median time of the steps that the check adds to a container's start and exit."""
    daemon = Daemon(Machine())
    await daemon.boot()
    env, times_s = daemon.env, []
    vars(env.files)["resolve_paths"] = resolve_paths  # the check's only I/O is real
    for number in range(task_count):
        env.store.writers.put(_build_task(number, folder))
    request = ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(Binds=binds))
    created = env.store.get((await create(env, request, "run", admission=UNRESTRICTED)).Id)
    for _ in range(_CHECKS):
        started_s = time.perf_counter()
        record = await with_real_paths(env, created)
        with admit_writer(env, record):
            env.store.writers.put(to_writer(record))
        env.store.writers.discard(record.id)
        times_s.append(time.perf_counter() - started_s)
    await daemon.kill()
    return statistics.median(times_s)


def _build_task(number: int, folder: str) -> Writer:
    """Return a database's task with a guarded volume and a guarded folder."""
    name, sources = f"db{number}", (f"volume-{number}", f"{folder}/{number}")
    mounts = (WritableMount(source=source, target="/data") for source in sources)
    accesses = build_accesses("postgres", mounts, dict.fromkeys(GUARD_LABELS, ",".join(sources)))
    return Writer(id=name, name=name, image="postgres", command=("postgres",), accesses=accesses)


if __name__ == "__main__":
    sys.exit(main())
