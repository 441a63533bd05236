"""`python -m bench.builds.speed`: compare the build times of Skep and other builders.

The builders take turns on each case, after a warm-up round. Prints the median wall time of the CLI,
and below it the CPU time of client and daemon. Needs root.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from bench.builds.builders import Builder, children_cpu_s, open_builders
from bench.builds.steps import twelve_steps
from bench.harness.disk import copy_s

_FILES_PER_DIRECTORY = 25


@dataclass(frozen=True)
class Case:
    """A context to build. `change` is called with a unique string before each build."""

    name: str
    directory: Path
    change: Callable[[str], object]
    no_cache: bool = False


def main() -> None:
    """Measure and print."""
    options = _parse_args()
    if os.geteuid() != 0:
        sys.exit("the daemons need root")
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.at)))
        builders = open_builders(stack, options.builders)
        print(
            f"{'seconds':30}" + "".join(f"{builder.name:>14}" for builder in builders), flush=True
        )
        for name, create_case in _CASES.items():
            if options.only in name:
                _measure(create_case(name, root, options.scale), builders, options.rounds)


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench.builds.speed", description=__doc__)
    parser.add_argument("--only", default="", help="the cases whose name contains this text")
    parser.add_argument("--builders", default="", help="other builders whose name contains this")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0, help="of the files' number and size")
    parser.add_argument("--at", default=None, help="where to put the files")
    return parser.parse_args()


def _measure(case: Case, builders: Sequence[Builder], rounds: int) -> None:
    runs: list[list[dict[str, float]]] = [[] for _ in builders]
    for number in range(rounds + 1):
        for builder, builder_runs in zip(builders, runs, strict=True):
            case.change(f"{builder.name} {number}")
            builder_runs.append(_measure_build(case, builder))
    for name in runs[0][0]:
        medians = [statistics.median(run[name] for run in samples[1:]) for samples in runs]
        print(f"{name:30}" + "".join(f"{median:14.3f}" for median in medians), flush=True)
    if case.no_cache:
        print(f"{'  cp -a and sync':30}{copy_s(case.directory):14.3f}")
    print(f"  load average {os.getloadavg()[0]:.1f}", flush=True)


def _measure_build(case: Case, builder: Builder) -> dict[str, float]:
    if case.no_cache:
        builder.prune()
    os.sync()
    start_cpu_s, start_client_s, start_s = builder.cpu_s(), children_cpu_s(), time.perf_counter()
    stats = builder.build(case.directory, no_cache=case.no_cache)
    return {
        case.name: time.perf_counter() - start_s,
        "  until the first COPY": stats.until_copy_s,
        "  CPU": builder.cpu_s() - start_cpu_s,
        "  CPU of the client": children_cpu_s() - start_client_s,
        "  daemon's peak memory, MB": stats.peak_bytes / 1e6,
    }


def _steps_case(name: str, root: Path, _: float) -> Case:
    directory = root / name
    directory.mkdir()
    for number in range(100):
        (directory / f"f{number}").write_text(f"{number}\n" * 100)

    def change(cache_buster: str) -> None:
        cache_buster = "same" if name.endswith("cached") else cache_buster
        (directory / "Dockerfile").write_text(twelve_steps(cache_buster))

    return Case(name, directory, change)


def _large_files_case(name: str, root: Path, scale: float) -> Case:
    directory = _create_context(name, root)
    for number in range(16):
        with (directory / f"{number}").open("wb") as file:
            for _ in range(int(64 * scale)):
                file.write(os.urandom(1 << 20))
    return Case(name, directory, lambda _: None, no_cache=True)


def _many_files_case(name: str, root: Path, scale: float) -> Case:
    directory = _create_context(name, root)
    _fill(directory, int(100_000 * scale))
    return Case(name, directory, lambda _: None, no_cache=True)


def _one_changed_case(name: str, root: Path, scale: float) -> Case:
    directory = _create_context(name, root)
    _fill(directory, int(50_000 * scale))
    return Case(name, directory, (directory / "0" / "0").write_text)


def _create_context(name: str, root: Path) -> Path:
    directory = root / name
    directory.mkdir()
    (directory / "Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    return directory


def _fill(directory: Path, count: int) -> None:
    for number in range(count):
        parent = directory / f"{number // _FILES_PER_DIRECTORY}"
        if number % _FILES_PER_DIRECTORY == 0:
            parent.mkdir()
        (parent / f"{number}").write_bytes(f"{number:08}\n".encode() * 220)


_CASES: dict[str, Callable[[str, Path, float], Case]] = {
    "12 steps": _steps_case,
    "12 steps cached": _steps_case,
    "1 GB": _large_files_case,
    "100,000 files": _many_files_case,
    "one changed of 50,000": _one_changed_case,
}


if __name__ == "__main__":
    main()
