"""Helpers for building findings: the problems that status checks report about an object."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeAlias

from msgspec import Struct

from skep.api.types.overview import Finding, FindingLevel
from skep.api.types.services import ServiceSpec
from skep.process.printable import sanitize_line
from skep.process.times import DAY_NS, SECOND_NS

_RECENT_WINDOW_NS: Final = DAY_NS
_MAX_NAMES: Final = 3


FindingCheck: TypeAlias = Callable[[], Iterable[Finding]]


class FindingSubject(Struct, frozen=True):
    """The object that findings are about."""

    kind: str
    name: str = ""

    def report(self, level: FindingLevel, reason: str, message: str, command: str) -> Finding:
        """Return a finding, with its message truncated to one short line."""
        return Finding(
            Level=level,
            Reason=reason,
            Kind=self.kind,
            Name=self.name,
            Message=sanitize_line(message),
            Command=command,
        )


def is_recent(time_ns: int, now_ns: int) -> bool:
    """Return whether a resolved failure is recent enough to still warrant a warning."""
    return now_ns - time_ns < _RECENT_WINDOW_NS


def join_names(names: Sequence[str], limit: int = _MAX_NAMES) -> str:
    """Join the first few names, followed by a count of the rest."""
    omitted_count = len(names) - limit
    suffix = f" and {omitted_count} more" if omitted_count > 0 else ""
    return ", ".join(sorted(names)[:limit]) + suffix


def suggest_ps_command(spec: ServiceSpec) -> str:
    """Return the command that lists a service's tasks, or that inspects a plugin service."""
    if spec.TaskTemplate.PluginSpec is not None:  # `skep service ps` omits plugin services
        return f"docker service inspect {spec.Name}"
    return f"skep service ps --no-trunc {spec.Name}"


def format_span(span_ns: int) -> str:
    """Format a duration in whole seconds, minutes or hours."""
    seconds = max(span_ns, 0) // SECOND_NS
    if seconds < 120:
        return f"{seconds} s"
    return f"{seconds // 60} min" if seconds < 7200 else f"{seconds // 3600} h"
