"""`skep init`: show the lines that a compose file lacks, and add them on request."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from skep.client.command import Command, UsageError
from skep.client.commands.project.environments import (
    add_environment_flag,
    find_environments,
    get_environment_name,
    open_project_files,
    select_environment,
)
from skep.client.commands.stacks.files import add_file_flags
from skep.client.output.terminal import colored, print_lines

if TYPE_CHECKING:
    from skep.client.init.core.proposal import Proposal
    from skep.client.init.draft import Draft


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--write", action="store_true", help="add the proposed lines to the file")
    parser.add_argument(
        "--domain",
        default="",
        metavar="[SERVICE=]NAME",
        help="also propose this host name, with HTTPS, for the web server",
    )
    parser.add_argument(
        "--skip",
        action="append",
        choices=("database", "health", "http", "backups"),
        default=[],
        help="leave out these proposals; may be repeated",
    )
    add_environment_flag(parser)
    add_file_flags(parser)


def _run(args: argparse.Namespace) -> None:
    from skep.client.compose.environments.survey import find_own_file  # noqa: PLC0415 - slow to import
    from skep.client.compose.files import STDIN  # noqa: PLC0415 - slow to import
    from skep.client.compose.load import merge_project  # noqa: PLC0415 - slow to import
    from skep.client.init.draft import make_draft, save  # noqa: PLC0415 - slow to import

    if args.domain and "http" in args.skip:
        raise UsageError("--domain cannot be combined with --skip http")
    environment = select_environment(args) if get_environment_name(args) else None
    name, files = environment.name if environment else None, open_project_files(args)
    project = merge_project(args.compose_file, os.environ, args.env_file, args.profile, name, files)
    path = project.paths[-1 if args.compose_file else 0]
    if project.selection and not (path := find_own_file(project.selection)):
        raise UsageError(
            "this environment shares all its files with others: declare an `overlay` for it, or "
            "select no environment"
        )
    if args.write and (path == STDIN or not os.path.isfile(path)):
        raise UsageError("--write needs a file: name it with -c")
    draft = make_draft(project, find_environments(args), path, args.domain, args.skip)
    if args.write and draft.after != draft.before:
        save(path, draft.data)
    print_lines(_format_draft(draft, project.files.describe(path), is_written=args.write))


def _format_draft(draft: Draft, file: str, *, is_written: bool) -> Iterator[str]:
    added = [proposal for proposal in draft.proposals if proposal.keys]
    advised = [proposal for proposal in draft.proposals if not proposal.keys]
    if added:
        yield from (*_format_diff(draft, file), "")
    for title, proposals in (("Reasons:", added), ("Left to you:", advised)):
        if proposals:
            yield from (colored(title, "bold"), *_format_reasons(proposals), "")
    if any(proposal.topic == "backups" for proposal in added):
        yield (
            "Backups need a repository before you deploy: "
            "`skep cluster label skep.backup.repository=SECRET`."
        )
        yield "The images were not read, so they may declare further volumes."
    if not added:
        yield f"There is nothing to add to {file}."
    elif is_written:
        yield f"Wrote {file}. `skep plan` shows what a deploy would change."
    else:
        yield "Nothing was written. Repeat with --write to add these lines."


def _format_reasons(proposals: Iterable[Proposal]) -> Iterator[str]:
    """Yield one line for each reason, with the names of its objects."""
    names: dict[tuple[str, str], list[str]] = {}
    for proposal in proposals:
        names.setdefault((proposal.kind, proposal.reason), []).append(proposal.name)
    for (kind, reason), objects in names.items():
        yield f"  {kind if objects[1:] else kind.removesuffix('s')} {', '.join(objects)}: {reason}"


def _format_diff(draft: Draft, file: str) -> Iterator[str]:
    import difflib  # noqa: PLC0415 - slow to import

    before, after = draft.before.splitlines(), draft.after.splitlines()
    for line in difflib.unified_diff(before, after, file, file, n=2, lineterm=""):
        yield colored(line, "green" if line[0] == "+" else "red") if line[0] in "+-" else line


INIT = Command(
    description="Propose the declarations of databases and the backups that a compose file lacks, "
    "as a diff with reasons, and list the data that remains without a backup. "
    "It needs no cluster.\n\n"
    "With --write, it adds the lines to compose.yaml, or to the last file of -c. Comments and "
    "layout stay as they are.",
    examples=(
        "skep init",
        "skep init --domain shop.example.com --write",
        "skep init --skip backups --write",
    ),
    add_arguments=_add_arguments,
    run=_run,
    has_connection_flags=False,
)
