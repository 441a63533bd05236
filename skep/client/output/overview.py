"""Format the overview for `skep status`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from skep.api.progress import human_size
from skep.api.types.monitoring.overview import (
    Finding,
    GroupMemberStatus,
    MemberState,
    Overview,
    StatusCheck,
    StatusCheckState,
)
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.client.output.hints import format_command
from skep.client.output.terminal import Color, colored
from skep.process.printable import escape_control_characters

_COLORS: Final[Mapping[Level, Color]] = {
    Level.ERROR: "red",
    Level.WARNING: "yellow",
    Level.WAITING: "yellow",
    Level.PROGRESS: "green",
}
_ROLES: Final = {MemberState.SYNCED: "synced standby", MemberState.UNSYNCED: "standby, not synced"}
_LEVEL_WIDTH: Final = max(map(len, Level))
_INDENT: Final = " " * (_LEVEL_WIDTH + 4)


def format_overview(overview: Overview, *, has_details: bool) -> Iterator[str]:
    """Yield the lines of an overview. Details are a finding's `After` and `Output`."""
    problems, counts = overview.Problems, overview.Counts
    if overview.IsStale and not overview.Nodes:
        yield colored("No manager answers here, so this is only the node's own view.", "red")
        yield from _format_section("wrong", _format_list(problems), 0)
        return
    yield f"Nodes: {overview.Nodes}. Services: {overview.Services}."
    if overview.IsGrouped:
        yield _summarize_checks(overview.Checks)
    if any(problem.Reason == "leader-unreachable" for problem in problems):
        yield colored("This manager does not reach the leader, so the rest may be stale.", "red")
    elif overview.IsStale:
        yield colored("There is no leader, so the rest may be stale.", "red")
    format_problems = _format_groups if overview.IsGrouped else _format_list
    omitted = counts[Level.ERROR] + counts[Level.WARNING] - len(problems)
    if problems or not any(advice.IsProblem for advice in overview.Advice):
        yield from _format_section("wrong", format_problems(problems, has_details), omitted)
    else:
        yield ""
        yield colored(
            "There are problems, which this compatibility level gives as advice.", "yellow"
        )
    omitted = counts[Level.WAITING] + counts[Level.PROGRESS] - len(overview.Changes)
    yield from _format_section("changing", _format_list(overview.Changes), omitted)
    if members := [member for group in overview.Groups for member in group.Members]:
        yield from _format_section("replication", map(_format_member, members), 0)


def _format_member(member: GroupMemberStatus) -> str:
    place = member.Node and f" on {escape_control_characters(member.Node)}"
    lag = "" if member.LagBytes is None else f", {human_size(member.LagBytes)} behind"
    return f"  {member.Name}{place}: {_ROLES.get(member.State, member.State)}{lag}"


def format_object(finding: Finding) -> str:
    """Return a finding's object, such as `service/web`."""
    return f"{finding.Kind}/{finding.Name}" if finding.Name else finding.Kind


def _summarize_checks(checks: Sequence[StatusCheck]) -> str:
    counts = Counter(check.State for check in checks)
    verdicts = ", ".join(f"{counts[state]} {state}" for state in StatusCheckState if counts[state])
    ages_s = [check.AgeSeconds for check in checks if check.AgeSeconds is not None]
    if len(ages_s) < len(checks):
        return f"Checks: {verdicts}. Some evidence is missing."
    return f"Checks: {verdicts}. The oldest evidence is {max(ages_s, default=0):.0f} s old."


def _format_section(title: str, entries: Iterator[str], omitted: int) -> Iterator[str]:
    lines = [*entries]
    yield ""
    yield colored(f"{title.capitalize()}:", "bold") if lines else f"Nothing is {title}."
    yield from lines
    if omitted > 0:
        yield f"  and {omitted} more"


def _format_list(findings: Sequence[Finding], has_details: bool = False) -> Iterator[str]:
    for finding in findings:
        yield from _format_entry(finding, finding.Level, finding.Level, has_details)


def _format_groups(problems: Sequence[Finding], has_details: bool) -> Iterator[str]:
    for cause, *effects in _group_by_cause(problems):
        worst = min((cause, *effects), key=_rank)
        label = "unknown" if worst.IsUnknown else worst.Level
        yield from _format_entry(cause, label, worst.Level, has_details)
        for effect in effects:
            yield f"{_INDENT}- {format_object(effect)}: {effect.Message}"
            if _is_about_application(effect) and effect.Level is Level.ERROR:
                yield from _format_output_and_command(effect, f"{_INDENT}  ")


def _group_by_cause(problems: Sequence[Finding]) -> list[list[Finding]]:
    """Return each cause followed by its effects. The worst harm comes first, also in a group."""
    causes = {problem.NodeID: problem for problem in problems if problem.IsCause}
    groups: dict[int, list[Finding]] = {}
    for problem in sorted(problems, key=_rank):
        cause = causes.get(problem.NodeID, problem)
        group = groups.setdefault(id(cause), [cause])
        if problem is not cause:
            group.append(problem)
    return [*groups.values()]


def _rank(problem: Finding) -> tuple[int, bool]:
    urgency = 1 if problem.IsUnknown else 0 if problem.Level is Level.ERROR else 2
    return urgency, not _is_about_application(problem)


def _is_about_application(finding: Finding) -> bool:
    return finding.Kind in ("service", "stack")


def _format_entry(finding: Finding, label: str, level: Level, has_details: bool) -> Iterator[str]:
    label = colored(f"{label:{_LEVEL_WIDTH}}", _COLORS[level])
    yield f"  {label}  {format_object(finding)}: {finding.Message}"
    if has_details and finding.After:
        yield f"{_INDENT}after {escape_control_characters(finding.After)}"
    yield from _format_output_and_command(finding, _INDENT)


def _format_output_and_command(finding: Finding, indent: str) -> Iterator[str]:
    for line in finding.Output:
        yield f"{indent}| {escape_control_characters(line)}"
    yield indent + colored(f"$ {format_command(finding.Command)}", "dim")
