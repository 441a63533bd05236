"""Filter audit records, and merge the search results of several logs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import Final

from msgspec import Struct, field

from skep.api.stack_patterns import StackMap, covers_stack
from skep.api.types.auth.audit import AuditPage, AuditRecord

FILTER_FIELDS: Final = {
    "user": "User",
    "stack": "Stack",
    "object": "Object",
    "verb": "Verb",
    "kind": "Kind",
    "operation": "Operation",
    "result": "Result",
}
"""The field of a record that each filter compares."""

_MIN_ID_PREFIX_LENGTH: Final = 12


class AuditQuery(Struct, frozen=True, kw_only=True):
    """Selects the newest `limit` records that match at least one value of every filter.

    since, until: timestamps in the record format, or "". Records at `until` are excluded.
    scope_ids:    by stack or pattern, the `ScopeID` that its records must have.
    """

    limit: int
    filters: Mapping[str, frozenset[str]] = field(default_factory=dict)
    scope_ids: Mapping[str, str] = field(default_factory=dict)
    since: str = ""
    until: str = ""

    def matches(self, record: AuditRecord) -> bool:
        """Return whether a record passes the filters and is within the time range."""
        if record.Time < self.since or (self.until and record.Time >= self.until):
            return False
        if (
            self.scope_ids
            and StackMap(self.scope_ids).get(record.Stack, record.ScopeID) != record.ScopeID
        ):
            return False
        return all(
            getattr(record, FILTER_FIELDS[name]) in values
            or (name == "stack" and covers_stack(values, record.Stack))
            or (name == "object" and any(_is_alias(record, value) for value in values))
            for name, values in self.filters.items()
        )


def merge_pages(pages: Iterable[AuditPage], limit: int) -> AuditPage:
    """Merge pages, newest first, omitting records older than the end of any truncated page."""
    records: list[AuditRecord] = []
    warnings: list[str] = []
    cutoff = ""
    for page in pages:
        records += page.Records
        warnings += page.Warnings
        if page.HasMore and page.Records:
            cutoff = max(cutoff, min(record.Time for record in page.Records))
    records.sort(key=attrgetter("Time"), reverse=True)
    newest = [record for record in records[:limit] if record.Time >= cutoff]
    has_more = bool(cutoff) or len(newest) < len(records)
    return AuditPage(Records=newest, HasMore=has_more, Warnings=warnings)


def _is_alias(record: AuditRecord, text: str) -> bool:
    """Return whether a text is a prefix of the object's id, or names the service of a task."""
    if record.Kind in {"container", "task"} and record.Object.startswith(f"{text}."):
        return True
    return len(text) >= _MIN_ID_PREFIX_LENGTH and record.ObjectID.startswith(text)
