"""`python -m tests.sim --seeds 1000 --first 1`: run seeds, and name the first that fails."""

from __future__ import annotations

import argparse
import sys
import time
import traceback
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from tests.sim.schedule.cluster import Cluster
from tests.sim.schedule.plan import plan_for_seed


def run_seed(seed: int) -> str | None:
    """Run one seed; return a description of its failure, or None."""
    try:
        Cluster(seed, plan_for_seed(seed)).run()
    except Exception:
        return f"seed {seed}: {plan_for_seed(seed)}\n{traceback.format_exc()}"
    return None


def main() -> int:
    """Run the requested seeds; return 1 if one fails."""
    parser = argparse.ArgumentParser(prog="tests.sim", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="number of seeds")
    parser.add_argument("--first", type=int, default=1, help="first seed")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds)
    started = time.monotonic()
    with ProcessPoolExecutor(mp_context=get_context("fork")) as pool:
        for count, failure in enumerate(pool.map(run_seed, seeds, chunksize=4), 1):
            if failure is not None:
                pool.shutdown(cancel_futures=True)
                print(failure)  # noqa: T201 - the command's output
                return 1
            if count % 100 == 0:
                print(f"{count} seeds, {time.monotonic() - started:.0f} s", flush=True)  # noqa: T201
    return 0


if __name__ == "__main__":
    sys.exit(main())
