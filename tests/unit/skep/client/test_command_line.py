"""Parsing of a command's flags and arguments."""

from __future__ import annotations

import argparse

import pytest

from skep.client.command import UsageError
from skep.client.command_line import CommandParser, find_command
from skep.client.command_table import load_command


def parse(line: str) -> argparse.Namespace:
    entry, flags, words = find_command(line.split())
    return CommandParser(entry, load_command(entry)).parse_words([*flags, *words])


@pytest.mark.parametrize(
    ("line", "usual_line"),
    [
        ("top tasks --sort name web", "top tasks web --sort name"),
        ("top -f node=a tasks -f node=b web", "top tasks web -f node=a -f node=b"),
        ("node drain a --deadline 1m b", "node drain a b --deadline 1m"),
        ("port-forward web 80 --address ::1 81", "port-forward web 80 81 --address ::1"),
        ("-H unix:///s claim release a.1 --tls a.2", "claim release a.1 a.2 -H unix:///s --tls"),
    ],
)
def test_flags_may_stand_between_arguments(line: str, usual_line: str) -> None:
    assert parse(line) == parse(usual_line)


@pytest.mark.parametrize("line", ["top tasks --sort name web db", "top tasks --colour web"])
def test_surplus_words_are_refused(line: str) -> None:
    with pytest.raises(UsageError, match="unrecognized arguments"):
        parse(line)
