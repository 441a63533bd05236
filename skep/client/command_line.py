"""Find the command in a command line, and build the parser for the command's arguments."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial
from typing import NoReturn

from skep.client.command import Command, UsageError
from skep.client.command_table import ROOT, Entry, list_children
from skep.client.connection.flags import SWITCHES, VALUE_FLAGS, add_connection_flags
from skep.client.core.abbreviations import expand_abbreviations

# Docker passes all its global flags on to a plugin. Its logging flags are accepted and ignored.
_DOCKER_BOOLEAN_FLAGS = ("-D", "--debug")
_DOCKER_VALUE_FLAGS = ("-l", "--log-level")
# These short forms are expanded only before the command name. After it, -c belongs to the
# command, as in `docker stack deploy -c FILE`.
_LONG_NAMES = {"-c": "--context", "-H": "--host"}


class CommandParser(argparse.ArgumentParser):
    """The parser of one command."""

    def __init__(self, entry: Entry, command: Command) -> None:
        # A fixed width stops argparse from importing shutil to measure the terminal.
        formatter = partial(argparse.HelpFormatter, width=100)
        super().__init__(prog=f"skep {entry.name}", add_help=False, formatter_class=formatter)
        self.command = command
        self._name = entry.name
        self.set_defaults(prog=self.prog, quiet=False, format="")
        command.add_arguments(self)
        self.add_argument("-h", "--help", action="help", help="show this help, and exit")
        if command.has_connection_flags:
            add_connection_flags(self)

    @property
    def arguments(self) -> Sequence[argparse.Action]:
        """The flags and positional arguments, except hidden ones."""
        return [action for action in self._actions if action.help != argparse.SUPPRESS]

    def parse_words(self, words: Sequence[str]) -> argparse.Namespace:
        """Parse the command's arguments. As in docker, flags and positionals may be interleaved."""
        words = expand_abbreviations(self._name, words)
        args, unknown = self.parse_known_args(words)
        if "-f" in unknown and "compose_file" in args:  # the flag of `docker compose`
            self.error("unrecognized arguments: -f. Name a compose file with -c")
        if unknown and any(action.nargs == argparse.REMAINDER for action in self._actions):
            # Intermixed parsing does not support REMAINDER arguments.
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        # Intermixed parsing is only a fallback: it formats the usage text, and in some Python
        # versions it ignores `--`.
        return self.parse_intermixed_args(words) if unknown else args

    def format_help(self) -> str:
        """Return the command's help."""
        from skep.client.help_layout import format_command_help  # noqa: PLC0415 - only --help needs it

        return format_command_help(self.prog, self.command, self.arguments)

    def error(self, message: str) -> NoReturn:
        """Raise a UsageError, instead of exiting."""
        raise UsageError(message)


def find_command(words: Sequence[str]) -> tuple[Entry, list[str], list[str]]:
    """Walk the command table word by word, until a command or an unknown word is reached.

    Returns the last matching entry, the connection flags seen so far, and the remaining words.
    """
    entry, flags, remaining = ROOT, [], list(words)
    while remaining and not entry.target:
        name, value = _split_flag(remaining[0])
        if child := list_children(entry).get(remaining[0]):
            entry = child
        elif name in SWITCHES:
            flags.append(remaining[0])
        elif name in VALUE_FLAGS or name in _DOCKER_VALUE_FLAGS:
            if value is None and len(remaining) == 1:
                break
            value = remaining.pop(1) if value is None else value
            flags += [f"{name}={value}"] if name in VALUE_FLAGS else []
        elif name not in _DOCKER_BOOLEAN_FLAGS:
            break
        del remaining[0]
    return entry, flags, remaining


def _split_flag(word: str) -> tuple[str, str | None]:
    """Return a flag's name and attached value, as in `--host=x`, `-H=x` and `-Hx`."""
    if word.startswith("--"):
        name, equals, value = word.partition("=")
        return name, value if equals else None
    return _LONG_NAMES.get(word[:2], word[:2]), word[2:].removeprefix("=") if word[2:] else None
