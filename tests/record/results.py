"""Reduce a transcript to one line, and read and write the files of those lines."""

import hashlib
from pathlib import Path

from tests.record.scenarios import PROSE

SEEDS = range(200)

_FOLDER = Path(__file__).parents[1] / "data" / "record"


def summarize(seed, transcript):
    """Return the seed, a digest of all decisions, and the stack's state after each action."""
    decisions = [line for line in transcript if not line.startswith(PROSE)]
    digest = hashlib.sha256("\n".join(decisions).encode()).hexdigest()[:12]
    states = (line.split()[2] for line in decisions if line.startswith("=> "))
    return " ".join([str(seed), digest, *states])


def read_record(defaults):
    return (_FOLDER / f"{defaults}.txt").read_text().splitlines()


def write_record(defaults, lines):
    (_FOLDER / f"{defaults}.txt").write_text("".join(f"{line}\n" for line in lines))
