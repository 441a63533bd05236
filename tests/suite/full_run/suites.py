"""The files of the long suites, and their division into shards."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

ALL, RELEASE, APPS = SUITES = ("all", "release", "apps")
DURATIONS = "tests/durations.txt"
_LIGHTEST_MONTH = "tests/apps/pocketbase/test_month.py"
# Most files take less, and are not listed.
_MIN_LISTED_S = 2
_UNLISTED_S = 0.3


def list_files(root: Path, suite: str) -> list[str]:
    """Return the files that may have tests of a suite."""
    months = {*root.glob("tests/apps/*/test_month.py")}
    if suite == APPS:
        paths = months
    else:
        paths = {*root.glob("tests/**/test_*.py")} - (months - {root / _LIGHTEST_MONTH})
    return [
        str(p.relative_to(root)) for p in sorted(paths) if suite != RELEASE or has_release_mark(p)
    ]


def has_release_mark(path: Path) -> bool:
    """Return whether a file spells the mark. Reading it is much quicker than importing it."""
    return "pytest.mark.release" in path.read_text()


def parse_shard(text: str) -> tuple[int, int]:
    """Return the number and the count in `1/4`. Errors: ValueError."""
    match = re.fullmatch(r"([1-9]\d{0,2})/([1-9]\d{0,2})", text)
    if match is None or int(match[1]) > int(match[2]):
        raise ValueError(f"{text!r} is no shard: write 1/4 for the first of four")
    return int(match[1]), int(match[2])


def split(files: Sequence[str], seconds: Mapping[str, float], count: int) -> list[list[str]]:
    """Give each file, the longest first, to the shard that has the least work so far."""
    shards: list[list[str]] = [[] for _ in range(count)]
    totals = [0.0] * count
    for file in sorted(files, key=lambda file: (-seconds.get(file, _UNLISTED_S), file)):
        lightest = totals.index(min(totals))
        shards[lightest].append(file)
        totals[lightest] += seconds.get(file, _UNLISTED_S)
    return shards


def read_durations(root: Path, suite: str) -> dict[str, float]:
    """Return the committed seconds of a suite's files."""
    rows = (line.split() for line in (root / DURATIONS).read_text().splitlines()[1:])
    return {file: float(seconds) for name, file, seconds in rows if name == suite}


def write_durations(root: Path, measured: Mapping[str, Mapping[str, float]]) -> None:
    """Store the seconds of each suite's files. A file that was not measured keeps its line."""
    lines = [
        "# Suite, file and seconds, which balance the shards. Written by `make test-durations`."
    ]
    for suite in SUITES:
        seconds = {**read_durations(root, suite), **measured[suite]}
        files = (file for file in list_files(root, suite) if seconds.get(file, 0) >= _MIN_LISTED_S)
        lines += (f"{suite} {file} {seconds[file]:.0f}" for file in files)
    (root / DURATIONS).write_text("\n".join(lines) + "\n")
