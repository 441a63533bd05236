"""The hidden prompt of `skep secret seal`, on a pseudo-terminal."""

from __future__ import annotations

import sys
from contextlib import closing

import pytest

from tests.integration.node.terminal import Terminal

PROGRAM = """
from skep.api.errors import InvalidArgument
from skep.client.commands.secrets.prompt import prompt_for_value
try:
    print(f"got <{prompt_for_value().hex()}>")
except (InvalidArgument, KeyboardInterrupt) as error:
    print(repr(error))
print(f"then <{input('next? ')}>")
"""


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("keys", "outcome"),
    [
        (" hunter2 äx\x7f\r", f"got <{' hunter2 ä'.encode().hex()}>"),
        ("hunter2\r\n", f"got <{b'hunter2'.hex()}>"),
        ("\x04", "got <>"),
        ("hunter2\x03", "KeyboardInterrupt"),
        ("-----BEGIN KEY-----\r" + "hunter2\r" * 20, "several lines"),
        ("hunter2\rhunter2", "several lines"),
        ("hunter2" * 600 + "\r", "too long"),
    ],
    ids=["edited", "crlf", "ctrl-d", "ctrl-c", "pasted-key", "unended-line", "long-line"],
)
def test_value_is_whole_or_refused_and_reaches_neither_screen_nor_shell(keys, outcome):
    with closing(Terminal(["setsid", "--ctty", "--wait", sys.executable, "-c", PROGRAM])) as tty:
        tty.wait_for("Value (one line): ")

        tty.type(keys)

        shown = tty.wait_for("next? ")
        assert outcome in shown
        assert "hunter2" not in shown
        tty.type("echoed\r")
        tty.wait_for("echoed\r\nthen <echoed>")
