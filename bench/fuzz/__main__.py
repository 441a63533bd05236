"""Fuzz the parsers; exit with 1 if an input takes over 100 ms or 100 MB, or crashes a parser."""

from __future__ import annotations

import argparse
import importlib
import multiprocessing
import pkgutil
import random
import sys
from concurrent.futures import ProcessPoolExecutor

from bench.fuzz import targets
from bench.fuzz.search import Report, search
from bench.fuzz.target import Target

_BOUND_S = 0.1
_THREAD_BOUND_S = 10.0
_BOUND_BYTES = 100_000_000


def load_targets() -> dict[str, Target]:
    """Return the targets of all modules in `targets/`, by name."""
    modules = pkgutil.iter_modules(targets.__path__, f"{targets.__name__}.")
    return {
        target.name: target
        for module in modules
        for target in importlib.import_module(module.name).TARGETS
    }


def _search(name: str, seed: int, duration_s: float) -> Report:
    return search(load_targets()[name], seed, duration_s)


def _print_report(name: str, report: Report, *, shows_inputs: bool) -> bool:
    """Print a row, and the inputs that miss a bound; return whether there are none."""
    bound_s = _THREAD_BOUND_S if load_targets()[name].is_threaded else _BOUND_S
    is_slow, is_large = report.cpu_s > bound_s, report.memory_bytes > _BOUND_BYTES
    print(
        f"{name:24}{report.runs:8}{report.cpu_s * 1e3:10.0f}{report.memory_bytes / 1e6:10.0f}",
        flush=True,
    )
    if is_slow or shows_inputs:
        print(f"  slowest: {report.slowest}")
    if is_large or shows_inputs:
        print(f"  largest: {report.largest}")
    for error, description in report.crashes.items():
        print(f"  {error}: {description}")
    return not (is_slow or is_large or report.crashes)


def main() -> int:
    """Run the command."""
    names = list(load_targets())
    parser = argparse.ArgumentParser(prog="make fuzz ARGS=", description=__doc__)
    parser.add_argument("targets", nargs="*", help=f"default: {' '.join(names)}")
    parser.add_argument("--seconds", type=float, default=10, help="of random inputs, per target")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--inputs", action="store_true", help="always show the worst inputs")
    options = parser.parse_args()
    if unknown := set(options.targets) - set(names):
        parser.error(f"unknown targets: {', '.join(sorted(unknown))}")
    print(f"seed {options.seed}\n{'target':24}{'inputs':>8}{'worst ms':>10}{'worst MB':>10}")
    is_good = True
    for name in options.targets or names:
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            report = pool.submit(_search, name, options.seed, options.seconds).result()
        is_good &= _print_report(name, report, shows_inputs=options.inputs)
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
