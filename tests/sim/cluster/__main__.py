"""`python -m tests.sim.cluster`: run a whole cluster under seeded faults."""

from __future__ import annotations

import argparse
import gc
import os
import signal
import sys
import time
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from typing import NamedTuple

from skep.process.linux import set_parent_death_signal
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.schedule import (
    DURATION_S,
    Schedule,
    run_blog_episode,
    run_canary_episode,
    run_data_episode,
    run_forum_episode,
    run_group_episode,
    run_preview_episode,
    run_report_episode,
)
from tests.sim.cluster.status import LATE_EVENT
from tests.sim.cluster.world import World


class Outcome(NamedTuple):
    """The result of one seed. `failure` is "" if it has passed."""

    summary: str
    failure: str
    simulated_s: float
    cpu_s: float


async def _run_scenario(options: argparse.Namespace, world: World) -> None:
    if options.data:
        await run_data_episode(world, options.fault)
    elif options.previews:
        await run_preview_episode(world, options.fault)
    elif options.reports:
        await run_report_episode(world, options.fault)
    elif options.forum:
        await run_forum_episode(world)
    elif options.blog:
        await run_blog_episode(world)
    elif options.canary:
        await run_canary_episode(world, options.fault)
    elif options.groups:
        await run_group_episode(world, options.fault)
    else:
        await Schedule(world, options.duration, rest_s=options.rest, faults=options.fault).run()


def run_seed(options: argparse.Namespace, seed: int) -> Outcome:
    """Run one seed."""
    world, failure, started_s = World(seed), "", time.process_time()
    try:
        world.run(partial(_run_scenario, options))
    except Exception as error:
        failure = "".join(traceback.format_exception(error, limit=-6))
    steps = world.trace.steps
    summary = f"seed {seed}: {len(steps)} steps, trace {world.trace.compute_digest()}"
    if late := sorted({step.details for step in steps if step.event == LATE_EVENT}):
        summary += f" ({LATE_EVENT} 30 s after the faults: {', '.join(late)})"
    if options.trace:
        summary = "\n".join((*map(str, steps), summary))
    gc.collect()
    return Outcome(summary, failure, steps[-1].time_s, time.process_time() - started_s)


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests.sim.cluster", description=__doc__)
    add = parser.add_argument
    add("--seeds", type=int, default=1000, help="number of seeds")
    add("--first", type=int, default=1, help="first seed")
    add("--duration", type=float, default=DURATION_S, help="simulated seconds of each, at least")
    add("--rest", type=float, default=0, help="simulated seconds between two episodes")
    add("--jobs", type=int, default=os.cpu_count(), help="number of processes")
    add("--fault", action="append", default=[], choices=FAULTS, help="overlap only these faults")
    add("--blog", action="store_true", help="run only overlapping deploys and rotations")
    add("--canary", action="store_true", help="run only a canary that waits during a fault")
    add("--data", action="store_true", help="run only backups, restores and second writers")
    add("--forum", action="store_true", help="run only a database with clients that need it")
    add("--groups", action="store_true", help="run only the planned stops of a replication group")
    add("--previews", action="store_true", help="run only the expiry of previews")
    add("--reports", action="store_true", help="run only a scheduled job and its stack's deploys")
    add("--trace", action="store_true", help="print all steps")
    add("--keep-going", action="store_true", help="do not stop at the first failure")
    return parser.parse_args()


def main() -> int:
    """Run the requested seeds; return 1 if one fails."""
    if os.environ.get("PYTHONHASHSEED") != "0":  # it decides the order of sets of strings
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})
    options, outcomes = _parse_options(), []
    gc.freeze()
    end_with_parent = partial(set_parent_death_signal, signal.SIGKILL)
    with ProcessPoolExecutor(options.jobs, get_context("fork"), end_with_parent) as pool:
        seeds = range(options.first, options.first + options.seeds)
        for outcome in pool.map(partial(run_seed, options), seeds):
            outcomes.append(outcome)
            verdict = f"FAILED\n{outcome.failure}" if outcome.failure else "passed"
            print(f"{outcome.summary}: {verdict}", flush=True)  # noqa: T201 - the command's output
            if outcome.failure and not options.keep_going:
                pool.shutdown(cancel_futures=True)
                break
    hours = sum(outcome.simulated_s for outcome in outcomes) / 3600
    failures = sum(bool(outcome.failure) for outcome in outcomes)
    print(  # noqa: T201
        f"{failures} of {len(outcomes)} seeds failed in {hours:.1f} simulated hours, each of which "
        f"took {sum(outcome.cpu_s for outcome in outcomes) / hours:.1f} s of CPU time"
    )
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
