"""The definition of a command: its help, its arguments, and the function that runs it."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence

from msgspec import Struct

from skep.api.errors import InvalidArgument


class UsageError(InvalidArgument):
    """The command line is invalid: `skep` points to the help, and exits with 2."""


class Command(Struct, frozen=True, kw_only=True):
    """A command of `skep`. `run` returns the exit code (None means 0), or raises a SkepError."""

    description: str
    """Paragraphs, separated by empty lines."""
    examples: Sequence[str]
    """Command lines for a shell."""
    run: Callable[[argparse.Namespace], int | None]
    add_arguments: Callable[[argparse.ArgumentParser], None] = lambda _parser: None
    has_connection_flags: bool = True
    parses_own_arguments: bool = False
    """`run` gets the unparsed command line as `arguments`, including any --help."""
    error_exit_code: int | None = None
    """The exit code for Skep's own errors, if the command forwards another program's exit code."""
