"""The table of generated files."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from reference import (
    changes,
    commands,
    labels,
    man_page,
    metrics,
    operations,
    options,
    policies,
    rollbacks,
)

ROOT = Path(__file__).parents[2]
_MAN_PAGE = "packaging/skep.1"
_VERDICTS = "docs/reference/verdicts.md"
_STACKS = "docs/reference/stacks.md"
_UPGRADE_NOTES = "docs/reference/upgrade-notes.md"


def _add_notice(format_page: Callable[[], str], source: str) -> Callable[[], str]:
    notice = f"<!-- Written by `make reference` from {source}. Do not edit. -->"
    # After the title, which MkDocs finds only on the first line.
    return lambda: format_page().replace("\n\n", f"\n\n{notice}\n\n", 1)


FILES: Mapping[str, Callable[[], str]] = {
    "docs/reference/commands.md": _add_notice(commands.format_page, "skep/client/command_table.py"),
    "docs/reference/labels.md": _add_notice(labels.format_page, "skep/api/labels/table/"),
    "docs/reference/metrics.md": _add_notice(metrics.format_page, "the collectors of metrics"),
    "docs/reference/operations.md": _add_notice(operations.format_page, "skep/api/access/table.py"),
    "docs/reference/options.md": _add_notice(options.format_page, "agent/startup/options.py"),
    _UPGRADE_NOTES: lambda: changes.update_page(
        (ROOT / _UPGRADE_NOTES).read_text(encoding="utf-8")
    ),
    _VERDICTS: lambda: policies.update_page((ROOT / _VERDICTS).read_text(encoding="utf-8")),
    _STACKS: lambda: rollbacks.update_page((ROOT / _STACKS).read_text(encoding="utf-8")),
    _MAN_PAGE: lambda: man_page.update_page((ROOT / _MAN_PAGE).read_text(encoding="utf-8")),
}
"""Maps each file's path to the function that returns its text."""
