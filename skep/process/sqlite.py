"""Open SQLite databases."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from pathlib import Path
from typing import Literal
from urllib.parse import quote

OpenMode = Literal["ro", "rw", "rwc"]
"""Read-only; read and write an existing file; also create the file if necessary."""


def open_database(path: Path, mode: OpenMode, pragmas: Iterable[str]) -> sqlite3.Connection:
    """Return a connection that any thread may use, but only one at a time.

    In `with connection:`, the first change begins a transaction. Errors: sqlite3.Error.
    """
    uri = f"file:{quote(bytes(path))}?mode={mode}"
    connection = sqlite3.connect(uri, uri=True, check_same_thread=False)
    try:
        for pragma in pragmas:
            connection.execute(f"PRAGMA {pragma}").fetchall()
    except BaseException:
        connection.close()
        raise
    return connection
