"""Print a plan's notes: its guesses, and its differences from Compose."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Iterator
from typing import TypeVar

from msgspec.structs import replace

from skep.api.types.plan_notes import PlanNote
from skep.api.types.stacks import StackDeployRequest, StackDeployResponse, StackPlan
from skep.client.output.terminal import colored, print_lines

_Result = TypeVar("_Result", StackPlan, StackDeployResponse)


def add_all_notes_flag(parser: argparse.ArgumentParser) -> None:
    """Add --all-notes."""
    parser.add_argument(
        "--all-notes",
        action="store_true",
        help="also print the guesses and differences from Compose that a deploy has already shown",
    )


def shows_notes(args: argparse.Namespace) -> bool:
    """Return whether the command prints notes."""
    return bool(args.all_notes or not args.quiet)


def report_notes(result: _Result, request: StackDeployRequest, args: argparse.Namespace) -> _Result:
    """Write the new notes to the standard error, and return the result with all notes."""
    if not result.Notes:  # a leader before 0.5.0 drops the client's notes
        notes = [replace(note, IsNew=bool(result.Changes)) for note in request.Notes]
        result = replace(result, Notes=notes)
    if shows_notes(args):
        selected = (note for note in result.Notes if note.IsNew or args.all_notes)
        print_lines(format_plan_notes(request.Spec.Name, selected), sys.stderr)
    return result


def format_plan_notes(stack: str, notes: Iterable[PlanNote]) -> Iterator[str]:
    """Yield one line for each text, with the names that its objects have in the file."""
    names: dict[tuple[str, str, str], list[str]] = {}
    for note in notes:
        name = note.Object.partition(" ")[2].removeprefix(f"{stack}_")
        names.setdefault((note.Kind, note.Message, note.Remedy), []).append(name)
    for (kind, message, remedy), objects in names.items():
        yield f"{colored(f'Note ({kind}):', 'bold')} {', '.join(objects)}: {message}; {remedy}"
