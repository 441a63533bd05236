"""Print the hazards, warnings and notes of a plan, a deploy or a rollback."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, TypeVar

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import BLOCKING_HAZARDS
from skep.api.errors import SkepError
from skep.api.private_texts import hide_changes
from skep.api.types.deploys.hazards import format_accept_flags, list_unaccepted
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.stacks import (
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackPlan,
)
from skep.client.deploy.options import ChangeOptions, DeployOptions
from skep.client.deploy.send import list_stops
from skep.client.output.hazards import merge_hazards, print_hazards
from skep.client.output.terminal import colored, print_error, print_lines, print_warnings

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack

_DEFAULT_NOTES: Final = ("home", "folder", "port", "project")
"""The kinds of notes that need no --all-notes: they say where data is, or who can reach it."""

_Result = TypeVar("_Result", StackPlan, StackRollbackPlan, StackDeployResponse)
_NotedResult = TypeVar("_NotedResult", StackPlan, StackDeployResponse)


def report_result(
    result: _Result,
    options: ChangeOptions,
    loaded: LoadedStack | None = None,
    accepted: Sequence[str] = (),
) -> _Result:
    """Print the hazards and warnings; return the result with the files' hazards, and redacted."""
    if not isinstance(result, StackRollbackPlan):
        hazards = merge_hazards(result.Hazards, loaded.hazards if loaded else ())
        result = replace(result, Hazards=hazards)
    if not options.show_values:
        result = replace(result, Changes=hide_changes(result.Changes))
    print_hazards(result.Hazards)
    if isinstance(result, StackDeployResponse):
        _report_unenforced(result, accepted)
    print_warnings(result.Warnings)
    return result


def _report_unenforced(response: StackDeployResponse, accepted: Sequence[str]) -> None:
    """Say if only a stack's old defaults have let a blocking hazard pass."""
    is_enforced = response.Defaults.includes(BLOCKING_HAZARDS)
    if not is_enforced and list_unaccepted(response.Hazards, accepted):
        print_error("After a deploy with `--defaults 0.5.0`, such a change needs --accept.")


def report_stops(
    plan: StackPlan | StackRollbackPlan, accepted: Sequence[str], *, should_fail: bool = False
) -> None:
    """Print the flags that a plan needs. Errors: SkepError with `should_fail`."""
    hazards = list_unaccepted(plan.Hazards, accepted)
    flags = format_accept_flags(hazards)
    if hazards and should_fail:
        raise SkepError(
            f"stack {plan.Stack} has blocking hazards: if they are intended, add {flags}"
        )
    if list_stops(plan, accepted):
        print_error(f"Hazards block this change. If they are intended, add {flags}")


def report_notes(
    result: _NotedResult, request: StackDeployRequest, options: DeployOptions
) -> _NotedResult:
    """Write the selected notes to the standard error, and return the result with all notes."""
    if not result.Notes:  # a leader before 0.5.0 drops the client's notes
        notes = [replace(note, IsNew=bool(result.Changes)) for note in request.Notes]
        result = replace(result, Notes=notes)
    selected = []
    if options.all_notes:
        selected = result.Notes
    elif not options.wait.quiet:
        selected = [note for note in result.Notes if note.IsNew and note.Kind in _DEFAULT_NOTES]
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
