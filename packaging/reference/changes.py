"""Write the tables of the upgrade notes from the table of changes between releases."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from reference.markdown import format_table
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import CompatibilityLevel

_NOTICE = "<!-- From here on, written by `make reference` from skep/api/behavior_changes/. -->"


def update_page(page: str) -> str:
    """Return the page with everything below its notice written again."""
    introduction, _ = page.split(_NOTICE)
    return "\n".join([f"{introduction}{_NOTICE}\n", *_iter_blocks()])


def _iter_blocks() -> Iterator[str]:
    gated = [change for change in CHANGES if change.is_gated]
    yield "## Changes that wait for the level\n"
    yield (
        "Flags and labels that an earlier release lacks, such as `--until-paused`, `--format` and "
        "`skep.drain.order`, work at every level.\n"
    )
    yield from _iter_tables([c for c in gated if not c.per_stack], "up to level", "from level")
    yield "## Changes that wait for a stack's defaults\n"
    yield (
        "A stack records the level at which it was created as its "
        "[defaults](compose-files.md#defaults), and keeps them when the cluster's level changes.\n"
    )
    yield from _iter_tables([c for c in gated if c.per_stack], "up to defaults", "from defaults")
    for level in CompatibilityLevel:
        ungated = [change for change in CHANGES if not change.is_gated and change.level is level]
        if ungated:
            yield from _iter_introduction(level)
            yield from _iter_tables(ungated, "release", "since")


def _iter_introduction(level: CompatibilityLevel) -> Iterator[str]:
    if level is CompatibilityLevel.V0_3:
        yield "## Changes that apply at every level\n"
        yield (
            "These correct a fault, prevent a loss, follow Docker, or belong to the installation. "
            "The [changelog](../../CHANGELOG.md) has the details.\n"
        )
    else:
        yield f"## Corrections since {level.previous}\n"
        yield (
            "These apply at every level. `skep upgrade --check` names those that affect the "
            "cluster's services.\n"
        )


def _iter_tables(changes: Sequence[BehaviorChange], old: str, new: str) -> Iterator[str]:
    """Yield a table for each release that made some of these changes."""
    for level in CompatibilityLevel:
        if rows := [(c.subject, c.before, c.after) for c in changes if c.level is level]:
            yield format_table(("what", f"{old} {level.previous}", f"{new} {level}"), rows)
