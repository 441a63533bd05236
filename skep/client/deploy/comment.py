"""--markdown: write the result of a plan or a deploy as a comment for a pull request.

A comment has more readers than a job's log, and no CI system masks it. So it omits all private
values, and the text of errors, which may quote a file or a program's output.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from skep.api.errors import SkepError
from skep.api.labels.http import http_settings
from skep.api.private_texts import hide_changes, hide_quotes, list_fields, list_private_texts
from skep.api.types.deploys.stacks import (
    DeployState,
    StackChange,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackStatus,
)
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.deploy.environment_status import fetch_deployed_stack
from skep.client.deploy.format import format_changes, format_plan, list_stopped_services
from skep.client.exit_codes import ExitCode
from skep.client.output.markdown import format_code, format_code_block, format_link
from skep.client.times import format_time

# Together, these stay below the 65,536 characters of a comment on GitHub.
_MAX_ADDRESSES: Final = 10
_MAX_HAZARD_BYTES: Final = 10_000
_MAX_CHANGE_BYTES: Final = 35_000

_DETAIL: Final = re.compile(r"\]\.(File\.(UID|GID|Mode)$|VolumeOptions\.Labels\.com\.docker\.)")
_SUCCESSES: Final = (ExitCode.OK, ExitCode.CHANGES)
_OUTAGE_HEADLINE: Final = "Deployed, but not all services run"
_HEADLINES_BY_STATE: Final = {
    DeployState.DEPLOYED: "Deployed",
    DeployState.PAUSED: "The deploy waits for promotion",
    DeployState.DEPLOYING: "The deploy has started",
}


@dataclass(slots=True)
class CommentDraft:
    """The facts that a command has learned so far."""

    verb: str
    path: Path | None
    api: ApiClient | None = None
    request: StackDeployRequest | None = None
    result: StackPlan | StackDeployResponse | None = None
    is_building: bool = False

    def record_command(self, run: Callable[[], int | None]) -> int | None:
        """Run a command, and write the comment whatever its result."""
        if self.path is None:
            return run()
        # A bad path fails before any change, and a killed command leaves no earlier success.
        self.write(ExitCode.UNKNOWN)
        try:
            exit_code = run() or ExitCode.OK
        except SkepError:
            if isinstance(self.result, StackDeployResponse):
                self.write(ExitCode.UNKNOWN)
            else:
                _write_refusal(self)
            raise
        self.write(exit_code, None if exit_code == ExitCode.UNKNOWN else _fetch_status(self))
        return exit_code

    def record_request(self, api: ApiClient, request: StackDeployRequest) -> None:
        """Record the request, once the files are loaded."""
        self.api, self.request = api, request
        self.write(ExitCode.UNKNOWN)

    def write(self, exit_code: int, status: StackStatus | None = None) -> None:
        """Write the comment, if --markdown names a file. Errors: SkepError."""
        if self.path is None:
            return
        text = "\n\n".join(filter(None, _format_comment(self, exit_code, status)))
        try:
            self.path.write_bytes(f"{text}\n".encode())
        except OSError as error:
            raise SkepError(f"cannot write {self.path} for --markdown: {error.strerror}") from error


def _fetch_status(draft: CommentDraft) -> StackStatus | None:
    if draft.api and draft.request and isinstance(draft.result, StackDeployResponse):
        return fetch_deployed_stack(draft.api, draft.request.Spec.Name, draft.result.Revision)
    return None


def _write_refusal(draft: CommentDraft) -> None:
    """Write a failure before the start, with the plan and the address of the earlier release."""
    status = None
    if draft.api and draft.request:
        path = api_path("stacks", draft.request.Spec.Name)
        with suppress(SkepError):  # the command reports its own error
            draft.result = draft.result or draft.api.post(
                f"{path}/plan", StackPlan, body=draft.request
            )
        with suppress(SkepError):
            status = replace(draft.api.get(path, StackStatus), Revision=None, FailedTasks=[])
    draft.write(ExitCode.FAILED, status)


def _format_comment(
    draft: CommentDraft, exit_code: int, status: StackStatus | None
) -> Iterator[str]:
    """Yield the blocks of a comment."""
    request, result = draft.request, draft.result
    subject = f": {format_code((request.Environment or request.Spec).Name)}" if request else ""
    yield f"### {_choose_headline(draft.verb, exit_code, status)}{subject}"
    if exit_code not in _SUCCESSES:
        yield from _describe_failure(draft, exit_code)
    if request:
        hosts = _list_hosts(request) if draft.verb == "plan" and exit_code in _SUCCESSES else []
        yield "\n".join(f"- {fact}" for fact in _list_facts(request, hosts, status))
    if result is None:
        return
    if hazards := [*_format_hazards(result, request)]:
        title = "**Hazards**" if any(hazard.Name for hazard in result.Hazards) else "**Warnings**"
        yield from (title, format_code_block(hazards, "text", _MAX_HAZARD_BYTES))
    if result.Warnings:
        yield "The job's log has warnings."
    if lines := _format_public_changes(result):
        yield "**Changes**" if exit_code in _SUCCESSES else "**Requested changes**"
        yield format_code_block(lines, "diff", _MAX_CHANGE_BYTES)
    elif exit_code in _SUCCESSES:
        yield "No changes."


def _describe_failure(draft: CommentDraft, exit_code: int) -> Iterator[str]:
    yield "See the job's log for the reason."
    if draft.verb != "deploy":
        return
    if exit_code in (ExitCode.UNKNOWN, ExitCode.TIMED_OUT):
        yield "If the deploy has started, it continues in the cluster."
    elif draft.request and not isinstance(draft.result, StackDeployResponse):
        cause = "Its build failed" if draft.is_building else "It did not start"
        yield f"{cause}, so the stack has not changed."


def _choose_headline(verb: str, exit_code: int, status: StackStatus | None) -> str:
    state = status.Revision.State if status and status.Revision else None
    if state is DeployState.ROLLED_BACK:
        return "The deploy failed, and was rolled back"
    if exit_code == ExitCode.FAILED:
        has_outage = status and any(service.IsDown for service in status.Services)
        is_deployed = state is DeployState.DEPLOYED
        return _OUTAGE_HEADLINE if is_deployed and has_outage else f"The {verb} failed"
    if exit_code == ExitCode.HALTED:
        return "The deploy has stopped, and needs a decision"
    if exit_code in _SUCCESSES and verb == "plan":
        return "Plan"
    if exit_code == ExitCode.OK and state in _HEADLINES_BY_STATE:
        is_down = state is DeployState.DEPLOYED and list_stopped_services(status)
        return _OUTAGE_HEADLINE if is_down else _HEADLINES_BY_STATE[state]
    return f"The result of the {verb} is unknown"


def _list_hosts(request: StackDeployRequest) -> list[str]:
    routes = filter(None, (http_settings(service.Labels) for service in request.Spec.Services))
    rules = (rule for route in routes for rule in route.hosts)
    return [rule.name + rule.path for rule in rules if not (rule.is_preview or rule.redirect_to)]


def _list_facts(
    request: StackDeployRequest, hosts: Sequence[str], status: StackStatus | None
) -> Iterator[str]:
    environment = status.Environment if status else None
    addresses = map(format_link, environment.Addresses) if environment else map(format_code, hosts)
    lines = [f"Address: {address}" for address in addresses]
    yield from lines[:_MAX_ADDRESSES]
    if omitted := lines[_MAX_ADDRESSES:]:
        yield f"Further addresses: {len(omitted)}"
    if environment and environment.ExpiresAt:
        yield f"Expires: {format_time(environment.ExpiresAt)}"
    revision = f", revision {status.Revision.Number}" if status and status.Revision else ""
    yield f"Stack: {format_code(request.Spec.Name)}{revision}"
    if commit := request.Commit or request.CheckoutCommit:
        yield f"Commit: {format_code(commit)}"
    if stopped := list_stopped_services(status):
        yield f"Not running: {format_code(', '.join(stopped))}"
    if status and status.FailedTasks:
        yield f"Failed tasks: {format_code(', '.join(task.Name for task in status.FailedTasks))}"


def _format_hazards(
    result: StackPlan | StackDeployResponse, request: StackDeployRequest | None
) -> Iterator[str]:
    services = request.Spec.Services if request and result.Hazards else ()
    changed = (field for change in result.Changes for field in change.Fields)
    private_texts = list_private_texts([*list_fields(services), *changed])
    for hazard in result.Hazards:
        message = hide_quotes(hazard.Message, private_texts)
        yield f"{hazard.Name or hazard.Kind}: {hazard.Object}: {message}"


def _format_public_changes(result: StackPlan | StackDeployResponse) -> list[str]:
    changes = [*map(_omit_details, hide_changes(result.Changes))]
    if isinstance(result, StackPlan):
        return [*format_plan(replace(result, Changes=changes))]
    return [*format_changes(changes, result.Defaults)]


def _omit_details(change: StackChange) -> StackChange:
    """Omit the details of a secret, config or volume that is added or removed."""
    fields = (f for f in change.Fields if None not in (f.Old, f.New) or not _DETAIL.search(f.Path))
    return replace(change, Fields=[*fields])
