"""The rules that every command follows, checked by walking the table."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from skep.client.command_line import CommandParser, find_command
from skep.client.command_table import ENTRIES, SECTIONS, Entry, list_children, load_command
from skep.client.exit_codes import ExitCode
from skep.client.main import main

ROOT = Path(__file__).parents[4]
COMMANDS = [entry for entry in ENTRIES.values() if entry.target]
each_command = pytest.mark.parametrize("entry", COMMANDS, ids=lambda entry: entry.name)


def build_parser(entry: Entry) -> CommandParser:
    return CommandParser(entry, load_command(entry))


def extract_arguments(example: str) -> list[str]:
    """Return the words that the example passes to its first `skep`."""
    lexer = shlex.shlex(example, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    words = [*lexer, ";"]
    words = words[words.index("skep") + 1 :]
    return words[: next(i for i, word in enumerate(words) if set(word) <= set("|<>&;)"))]


@each_command
def test_command_has_a_description_and_help_for_each_argument(entry: Entry) -> None:
    parser = build_parser(entry)

    assert re.fullmatch(r"(?s)[A-Z].*\.", parser.command.description)
    assert [action.dest for action in parser.arguments if not action.help] == []
    assert parser.format_help().startswith(f"Usage: skep {entry.name} ")


@each_command
def test_examples_are_valid_command_lines(entry: Entry) -> None:
    command = load_command(entry)

    assert command.examples
    for example in command.examples:
        found, flags, words = find_command(extract_arguments(example))
        if not load_command(found).parses_own_arguments:
            build_parser(found).parse_args([*flags, *words])


@each_command
def test_listings_have_formats_and_waits_have_a_timeout(entry: Entry) -> None:
    flags = {flag for action in build_parser(entry).arguments for flag in action.option_strings}
    verb = entry.name.rpartition(" ")[2]

    if verb in ("ls", "history"):
        assert {"--format", "-q"} <= flags
    if verb in ("status", "doctor"):
        assert "--format" in flags
    if flags & {"--watch", "--wait", "--detach"} and entry.name not in ("top", "status"):
        assert "--timeout" in flags


def test_no_two_entries_have_the_same_name() -> None:
    names = [entry.name for entries in SECTIONS.values() for entry in entries]

    assert [name for name in names if names.count(name) > 1] == []


def test_every_command_is_in_a_group_and_no_group_is_empty() -> None:
    parents = {name.rpartition(" ")[0] for name in ENTRIES} - {""}

    assert parents == {entry.name for entry in ENTRIES.values() if not entry.target}


@pytest.mark.parametrize("name", ["", *(name for name in ENTRIES if not ENTRIES[name].target)])
def test_help_of_a_group_lists_its_commands(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["help", "--all", *name.split()]) == 0

    listed = set(re.findall(r"^  ([a-z-]+) ", capsys.readouterr().out, re.MULTILINE))
    assert listed == set(list_children(Entry(name, "", "")))


@pytest.mark.parametrize("words", [[], ["--help"], ["help"]])
def test_help_fits_one_screen_and_starts_with_the_daily_verbs(
    words: list[str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "200")
    assert main(words) == 0

    lines = capsys.readouterr().out.splitlines()
    listed = " ".join(line.split()[0] for line in lines if line.startswith(" "))
    assert len(lines) < 24  # the prompt takes the last line
    assert max(map(len, lines)) < 80
    assert listed.startswith("init plan deploy status ps logs exec run promote rollback ")


@pytest.mark.parametrize("verb", ["plan", "deploy", "status", "ps", "logs", "rollback"])
def test_daily_verb_has_every_flag_of_its_long_form(verb: str) -> None:
    short, long = (
        {flag for action in build_parser(ENTRIES[name]).arguments for flag in action.option_strings}
        for name in (verb, f"stack {verb}")
    )

    assert short >= long | {"--stack"}


def test_manual_has_every_exit_code() -> None:
    documented = re.findall(
        r"^\| (\d+) \|", (ROOT / "docs/reference/cli.md").read_text(), re.MULTILINE
    )

    assert sorted(map(int, documented)) == sorted(ExitCode)
