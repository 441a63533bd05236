"""Survey a volume, and warn of the names that restic cannot keep."""

from __future__ import annotations

from typing import Final

import msgspec

from agent.data.restic import apply_layout, survey
from agent.data.restic.client import read_version
from agent.data.restic.core.layout import MAX_LISTED_FILES, Layout
from agent.data.sandbox.process import VolumeMount, run_in_sandbox
from agent.own_program import build_command
from skep.api.errors import Internal
from skep.process.printable import sanitize_line

_RAW_LINKS_VERSION: Final = (0, 16, 1)
_LINK_ATTRIBUTES_VERSION: Final = (0, 16, 0)


async def survey_volume(mount: VolumeMount) -> survey.Survey:
    """Walk a volume in a process of its own. Errors: Internal, OSError."""
    return await _run(build_command(survey.__name__, []), mount)


async def finish_restore(
    mount: VolumeMount, layout: Layout | None, *, punches_holes: bool, is_background: bool
) -> survey.Survey:
    """Apply a layout to a restored volume, and survey it. Errors: Internal, OSError."""
    arguments = [layout.to_text() if layout else ""]
    arguments += [apply_layout.PUNCH_HOLES] if punches_holes else []
    command = build_command(apply_layout.__name__, arguments)
    return await _run(command, mount, is_background=is_background)


async def _run(
    command: list[str], mount: VolumeMount, *, is_background: bool = False
) -> survey.Survey:
    async with run_in_sandbox(
        command, mount, variables={"PYTHONUTF8": "1"}, is_background=is_background
    ) as process:
        output, errors = await process.communicate()
    if process.returncode != 0:
        reason = sanitize_line(errors.decode(errors="replace").strip().rpartition("\n")[2])
        raise Internal(f"cannot inspect the volume's files: {reason}")
    return msgspec.json.decode(output, type=survey.Survey)


async def list_backup_losses(found: survey.Survey) -> list[str]:
    """Return a warning for each kind of name that a snapshot of the volume will not have."""
    warnings = []
    if found.raw_links and await read_version() < _RAW_LINKS_VERSION:
        warnings.append(
            "restic before 0.16.1 changes the targets of symbolic links that are not UTF-8: "
            f"install a newer restic to keep {_format_paths(found.raw_links)}"
        )
    if found.link_attributes and await read_version() < _LINK_ATTRIBUTES_VERSION:
        warnings.append(
            "restic before 0.16.0 leaves out the extended attributes of symbolic links, as of "
            f"{_format_paths(found.link_attributes)}"
        )
    if found.unlisted_links:
        warnings.append(
            f"a restore keeps only {MAX_LISTED_FILES} hard links to symbolic links, devices or "
            f"pipes, and makes copies of {_format_paths(found.unlisted_links)}"
        )
    if found.raw_attributes:
        warnings.append(
            "restic changes the names of extended attributes that are not UTF-8, as on "
            f"{_format_paths(found.raw_attributes)}"
        )
    return warnings


def list_restore_losses(found: survey.Survey, layout: Layout | None) -> list[str]:
    """Return a warning for each sign that restic has changed or left out something."""
    warnings = []
    if found.replaced_links:
        warnings.append(
            "restic before 0.16.1 changes the targets of symbolic links that are not UTF-8: check "
            f"{_format_paths(found.replaced_links)}"
        )
    if layout and found.attribute_count < layout.attribute_count:
        warnings.append(
            f"the files have {found.attribute_count} extended attributes and ACLs, but had "
            f"{layout.attribute_count} during the backup: check that this node's file system "
            "supports them"
        )
    return warnings


def _format_paths(paths: list[str]) -> str:
    shown = ", ".join(sanitize_line(path, 120) for path in paths[:3])
    return shown + (" and others" if paths[3:] else "")
