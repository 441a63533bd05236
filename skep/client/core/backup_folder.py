"""Naming and retention of timestamped backups in a directory."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import datetime

_BACKUP_NAME = re.compile(r"cluster-\d{8}T\d{6}Z\.bak")


def format_backup_name(timestamp: datetime) -> str:
    """Return the name of a backup taken at this time, in UTC."""
    return f"cluster-{timestamp:%Y%m%dT%H%M%S}Z.bak"


def select_backups_to_prune(names: Iterable[str], keep: int) -> list[str]:
    """Return the backups to delete: all but the newest `keep`. Other file names are ignored."""
    backups = sorted((name for name in names if _BACKUP_NAME.fullmatch(name)), reverse=True)
    return backups[keep:]
