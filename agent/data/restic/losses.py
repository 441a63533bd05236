"""Survey a volume, and warn of the names that restic cannot keep."""

from __future__ import annotations

from typing import Final

import msgspec

from agent.data.restic import survey
from agent.data.restic.client import read_version
from agent.data.sandbox.process import VolumeMount, run_in_sandbox
from agent.own_program import build_command
from skep.api.errors import Internal
from skep.process.printable import sanitize_line

_RAW_LINKS_VERSION: Final = (0, 16, 1)


async def survey_volume(mount: VolumeMount, *, punches_holes: bool = False) -> survey.Survey:
    """Walk a volume in a process of its own. Errors: Internal, OSError."""
    command = build_command(survey.__name__, [survey.PUNCH_HOLES] if punches_holes else [])
    async with run_in_sandbox(command, mount, variables={"PYTHONUTF8": "1"}) as process:
        output, errors = await process.communicate()
    if process.returncode != 0:
        reason = sanitize_line(errors.decode(errors="replace").strip().rpartition("\n")[2])
        raise Internal(f"cannot inspect the volume's files: {reason}")
    return msgspec.json.decode(output, type=survey.Survey)


async def list_backup_losses(found: survey.Survey) -> list[str]:
    """Return a warning for each kind of name that a snapshot of the volume will not have."""
    warnings = []
    if found["raw_links"] and await read_version() < _RAW_LINKS_VERSION:
        warnings.append(
            "restic before 0.16.1 changes the targets of symbolic links that are not UTF-8: "
            f"install a newer restic to keep {_format_paths(found['raw_links'])}"
        )
    if found["raw_attributes"]:
        warnings.append(
            "restic changes the names of extended attributes that are not UTF-8, as on "
            f"{_format_paths(found['raw_attributes'])}"
        )
    return warnings


def list_restore_losses(found: survey.Survey) -> list[str]:
    """Return a warning if restored links look as if restic had changed them."""
    if not found["replaced_links"]:
        return []
    return [
        "restic before 0.16.1 changes the targets of symbolic links that are not UTF-8: check "
        f"{_format_paths(found['replaced_links'])}"
    ]


def _format_paths(paths: list[str]) -> str:
    shown = ", ".join(sanitize_line(path, 120) for path in paths[:3])
    return shown + (" and others" if paths[3:] else "")
