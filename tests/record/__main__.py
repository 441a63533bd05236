"""Renew the record, and write each scenario's transcript to a folder for `diff -r`."""

import argparse
from pathlib import Path

import structlog

from skep.api.types.deploys.stacks import StackDefaults
from tests.record.results import SEEDS, read_record, summarize, write_record
from tests.record.scenarios import play


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--defaults", type=StackDefaults, nargs="+", default=[*StackDefaults])
    parser.add_argument("--seeds", type=int, nargs="+", default=SEEDS)
    args = parser.parse_args()
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    args.folder.mkdir(parents=True, exist_ok=True)
    for defaults in args.defaults:
        lines = read_record(defaults)
        for seed in args.seeds:
            transcript = play(defaults, seed)
            (args.folder / f"{defaults}-{seed}.txt").write_text("\n".join([*transcript, ""]))
            lines[seed : seed + 1] = [summarize(seed, transcript)]
        write_record(defaults, lines)


main()
