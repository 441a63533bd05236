"""Every abbreviation of a flag that a release accepted keeps its meaning."""

import argparse
from pathlib import Path

import pytest

from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES, load_command
from skep.client.core.abbreviations import expand_abbreviations

RECORDS = Path(__file__).parents[4] / "data/releases"
# --env means --env-file unless the files declare environments: see project/test_environments.py.
DEPENDS_ON_FILES = {f"stack {verb}": {"--env"} for verb in ("config", "deploy", "plan")}


def build_parser(name):
    return CommandParser(ENTRIES[name], load_command(ENTRIES[name]))


def match(word, flags):
    return [word] if word in flags else [flag for flag in flags if flag.startswith(word)]


@pytest.mark.parametrize("path", sorted(RECORDS.glob("*-flags.txt")), ids=lambda path: path.name)
def test_released_abbreviations_select_the_same_flags(path):
    for line in path.read_text().splitlines():
        name, _, text = line.partition(": ")
        released, actions = text.split(), build_parser(name)._actions
        effects = {f: (type(a), a.dest, a.const, a.type) for a in actions for f in a.option_strings}
        prefixes = {flag[: end + 1] for flag in released for end in range(2, len(flag))}
        prefixes -= DEPENDS_ON_FILES.get(name, set())
        words = sorted(word for word in prefixes if len(match(word, released)) == 1)

        expanded = expand_abbreviations(name, words)

        for old, new in zip(words, expanded, strict=True):
            [flag] = match(old, released)
            assert [effects[f] for f in match(new, effects)] == [effects[flag]], (name, old)
        if any(action.nargs == argparse.REMAINDER for action in actions):
            assert expanded == words, f"{name} would change another program's arguments"


def test_parser_expands_flags_but_no_positional_arguments():
    args = build_parser("stack plan").parse_words(["--com=a.yaml", "--", "--com"])

    assert (args.compose_file, args.stack) == (["a.yaml"], "--com")
    assert build_parser("status").parse_words(["--st"]).strict
