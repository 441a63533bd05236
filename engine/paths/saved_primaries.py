"""Keep the node's choices of primaries across a restart of its daemon.

The managers' last report may be older. The file is not synced, since a reboot makes it useless.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog
from msgspec import DecodeError, json

from engine.overlay.core.primaries import PrimaryChoice
from engine.overlay.state import GroupKey
from skep.process.atomic_files import TEMPORARY_SUFFIX, replace_file_unsynced
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_FILE: Final = "primaries.json"


def load_primaries(exec_root: Path) -> dict[GroupKey, PrimaryChoice]:
    """Return the previous daemon's choices; none if the file is missing or unreadable."""
    try:
        content = (exec_root / _FILE).read_bytes()
        return dict(json.decode(content, type=list[tuple[GroupKey, PrimaryChoice]]))
    except (OSError, DecodeError):
        return {}


async def save_primaries(exec_root: Path, choices: Mapping[GroupKey, PrimaryChoice]) -> None:
    """Replace the choices. After a failure, remove the file, which would be outdated."""
    await finish_in_thread(_write, exec_root / _FILE, json.encode([*choices.items()]))


def _write(path: Path, content: bytes) -> None:
    try:
        replace_file_unsynced(path, content, temporary=f"{path}{TEMPORARY_SUFFIX}")
    except OSError as error:
        log.warning("paths.primaries_not_saved", reason=str(error))
        with suppress(OSError):
            path.unlink()
