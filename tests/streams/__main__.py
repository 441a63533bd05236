"""python -m tests.streams --minutes 60 --runs 10000 --seed 7: run the soak test on a new node.

Needs root, and free ports for a manager. The seed and a run's number (`--first`) reproduce its
command; process scheduling adds randomness.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import time

from tests.integration.node.conftest import new_node, with_busybox
from tests.streams.soak import Soak
from tests.support.waiting import wait_until
from tests.support.xdist_worker import PORT


def main() -> int:
    """Run, print a line for each loss and a summary; 1 when something was lost."""
    options = _parse_args()
    start_s = time.monotonic()
    with with_busybox(new_node()) as node:
        address = f"127.0.0.1:{PORT}"
        node.docker("swarm", "init", "--advertise-addr", address, "--listen-addr", address)
        wait_until(lambda: "ingress-sbox" in node.leftovers()["netns"], "the ingress network")
        try:
            soak = Soak(node, options.seed, options.pace, _print)
            numbers = range(options.first, options.first + options.runs)
            asyncio.run(soak.run(numbers, start_s + 60 * options.minutes, options.workers))
        finally:
            node.revive()
            node.docker("swarm", "leave", "--force", check=False)
    _print(
        f"seed {options.seed}: {soak.ends.total()} runs in {time.monotonic() - start_s:.0f} s, "
        f"{dict(soak.ends)}; killed {dict(soak.faults)}; {len(soak.failures)} losses"
    )
    return int(bool(soak.failures))


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests.streams", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--runs", type=int, default=10000)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--first", type=int, default=0, help="number of the first run")
    parser.add_argument("--workers", type=int, default=4, help="concurrent commands")
    parser.add_argument("--pace", type=float, default=2, help="mean seconds between faults, or 0")
    return parser.parse_args()


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
