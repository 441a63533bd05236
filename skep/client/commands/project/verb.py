"""The flags and first steps of the daily verbs that act on a deployed stack."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager

from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stacks import StackStatus
from skep.client.command import UsageError
from skep.client.commands.project.lookup import (
    add_stack_flag,
    fetch_stack,
    find_project,
    suggest_daily_verbs,
)
from skep.client.commands.stacks.files import add_file_flags
from skep.client.connection.api_client import share_connection
from skep.client.core.environments import SelectionError


def add_project_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that select a stack: by its name, or by the files that deployed it."""
    add_stack_flag(parser)
    add_file_flags(parser, has_profiles=False)


@contextmanager
def open_stack(args: argparse.Namespace, advice: str = "") -> Iterator[StackStatus]:
    """Yield the project's stack, and set `args.stack` for a long form. Errors: SkepError.

    advice: a further sentence for a user who is not in a project's folder.
    """
    try:
        project = find_project(args)
    except (SelectionError, UsageError):
        raise
    except InvalidArgument as error:
        message = f"{error.message}\nWith --stack NAME, this command needs no file. {advice}"
        raise InvalidArgument(message.rstrip()) from error
    stack = fetch_stack(share_connection(args), project)
    args.stack = stack.Name
    with suggest_daily_verbs(stack.Name, args=args):
        yield stack
