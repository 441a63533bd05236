"""`python -m bench.builds.speed`: the time that builds take, here and with other builders.

Each case is built in turn by all of them, after a round that does not count. Prints medians of the
time on the clock from the start of the command line client to its end, with the processor time of
client and daemon below. Needs root.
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

from bench.builds.builders import Builder, children_s, open_builders
from bench.builds.steps import twelve_steps
from bench.disk import copy_s

_IN_A_FOLDER = 25


@dataclass(frozen=True)
class Case:
    """A folder to build. `change` is called before each build, with a text that is always new."""

    name: str
    folder: Path
    change: Callable[[str], object]
    is_new: bool = False


def main() -> None:
    """Measure and print."""
    options = _options()
    if os.geteuid() != 0:
        sys.exit("the daemons need root")
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.at)))
        builders = open_builders(stack, options.builders)
        print(f"{'seconds':30}" + "".join(f"{each.name:>14}" for each in builders), flush=True)
        for name, make in _CASES.items():
            if options.only in name:
                _measure(make(name, root, options.scale), builders, options.rounds)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench.builds.speed", description=__doc__)
    parser.add_argument("--only", default="", help="the cases whose name holds this text")
    parser.add_argument("--builders", default="", help="beside ours, those with this in the name")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0, help="of the files' number and size")
    parser.add_argument("--at", default=None, help="where to put the files")
    return parser.parse_args()


def _measure(case: Case, builders: Sequence[Builder], rounds: int) -> None:
    runs: list[list[dict[str, float]]] = [[] for _ in builders]
    for number in range(rounds + 1):
        for builder, its_runs in zip(builders, runs, strict=True):
            case.change(f"{builder.name} {number}")
            its_runs.append(_figures(case, builder))
    for name in runs[0][0]:
        medians = [statistics.median(run[name] for run in each[1:]) for each in runs]
        print(f"{name:30}" + "".join(f"{each:14.3f}" for each in medians), flush=True)
    if case.is_new:
        print(f"{'  cp -a and sync':30}{copy_s(case.folder):14.3f}")
    print(f"  load average {os.getloadavg()[0]:.1f}", flush=True)


def _figures(case: Case, builder: Builder) -> dict[str, float]:
    if case.is_new:
        builder.forget()
    os.sync()
    used, client, begun = builder.processor_s(), children_s(), time.perf_counter()
    details = builder.build(case.folder, is_new=case.is_new)
    return {
        case.name: time.perf_counter() - begun,
        "  until the first COPY": details.until_copy_s,
        "  processor": builder.processor_s() - used,
        "  processor of the client": children_s() - client,
        "  daemon's peak memory, MB": details.peak_bytes / 1e6,
    }


def _steps(name: str, root: Path, _: float) -> Case:
    folder = root / name
    folder.mkdir()
    for number in range(100):
        (folder / f"f{number}").write_text(f"{number}\n" * 100)

    def change(word: str) -> None:
        word = "same" if name.endswith("cached") else word
        (folder / "Dockerfile").write_text(twelve_steps(word))

    return Case(name, folder, change)


def _large(name: str, root: Path, scale: float) -> Case:
    folder = _folder(name, root)
    for number in range(16):
        with (folder / f"{number}").open("wb") as file:
            for _ in range(int(64 * scale)):
                file.write(os.urandom(1 << 20))
    return Case(name, folder, lambda _: None, is_new=True)


def _many(name: str, root: Path, scale: float) -> Case:
    folder = _folder(name, root)
    _fill(folder, int(100_000 * scale))
    return Case(name, folder, lambda _: None, is_new=True)


def _one_changed(name: str, root: Path, scale: float) -> Case:
    folder = _folder(name, root)
    _fill(folder, int(50_000 * scale))
    return Case(name, folder, (folder / "0" / "0").write_text)


def _folder(name: str, root: Path) -> Path:
    folder = root / name
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    return folder


def _fill(folder: Path, count: int) -> None:
    for number in range(count):
        parent = folder / f"{number // _IN_A_FOLDER}"
        if number % _IN_A_FOLDER == 0:
            parent.mkdir()
        (parent / f"{number}").write_bytes(f"{number:08}\n".encode() * 220)


_CASES: dict[str, Callable[[str, Path, float], Case]] = {
    "12 steps": _steps,
    "12 steps cached": _steps,
    "1 GB": _large,
    "100,000 files": _many,
    "one changed of 50,000": _one_changed,
}


if __name__ == "__main__":
    main()
