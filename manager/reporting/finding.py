"""Helpers for building findings: the problems that status checks report about an object."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from skep.api.remedies import MAX_REMEDY_LENGTH, append_remedy
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.services import ServiceSpec
from skep.process.printable import sanitize_line
from skep.process.times import DAY_NS, SECOND_NS

_RECENT_WINDOW_NS: Final = DAY_NS
_MAX_NAMES: Final = 3
_MAX_ESCAPED_NAMES: Final = 5
_MAX_NAME_LENGTH: Final = 200


FindingCheck: TypeAlias = Callable[[], Iterable[Finding]]


class FindingSubject(Struct, frozen=True):
    """The object that findings are about, and the node at which their problem lies."""

    kind: str
    name: str = ""
    node_id: str = ""
    stack: str = ""

    def report(
        self, level: FindingLevel, reason: str, message: str, command: str, remedy: str = ""
    ) -> Finding:
        """Return a finding, with its message truncated to one short line, and the whole remedy."""
        return Finding(
            Level=level,
            Reason=reason,
            Kind=self.kind,
            Name=self.name,
            Message=append_remedy(sanitize_line(message), sanitize_line(remedy, MAX_REMEDY_LENGTH)),
            Command=command,
            Stack=self.stack,
            NodeID=self.node_id,
        )

    def report_unknown(
        self, level: FindingLevel, reason: str, message: str, command: str
    ) -> Finding:
        """Return a finding that says that evidence is missing."""
        return replace(self.report(level, reason, message, command), IsUnknown=True)


def is_recent(time_ns: int, now_ns: int) -> bool:
    """Return whether a resolved failure is recent enough to still warrant a warning."""
    return now_ns - time_ns < _RECENT_WINDOW_NS


def join_names(names: Sequence[str], limit: int = _MAX_NAMES) -> str:
    """Join the first few names, followed by a count of the rest."""
    omitted_count = len(names) - limit
    suffix = f" and {omitted_count} more" if omitted_count > 0 else ""
    return ", ".join(sorted(names)[:limit]) + suffix


def join_escaped_names(names: Iterable[str]) -> str:
    """Join names for a message that is not sanitized later, such as a warning of the API."""
    return join_names([repr(name[:_MAX_NAME_LENGTH])[1:-1] for name in names], _MAX_ESCAPED_NAMES)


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
