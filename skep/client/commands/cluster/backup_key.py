"""`--key-file`: the backup encryption key, which is created once, reused and never overwritten."""

from __future__ import annotations

import argparse
import getpass
import os
import stat
from pathlib import Path

from skep.api.errors import Conflict, InvalidArgument

_PREFIX = "SKEPBACKUP-1-"


def add_key_file_flag(
    parser: argparse.ArgumentParser, help_text: str = "read the backup's key from this file"
) -> None:
    """Add the `--key-file` flag to a parser."""
    parser.add_argument("--key-file", type=Path, metavar="FILE", help=help_text)


def read_existing_key(file: Path) -> str:
    """Return the key for the next backup; "" if the file has none yet.

    A pipe or device is never read: each backup writes a new key to it.
    Errors:  InvalidArgument if the file has other content.
    """
    try:
        if not stat.S_ISREG(file.stat().st_mode):
            return ""
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise InvalidArgument(f"cannot read the key in {file}: {error.strerror}") from error
    key = _read(file)
    if key and (not key.startswith(_PREFIX) or len(key.split()) > 1):
        raise InvalidArgument(f"{file} does not contain a backup key: choose another file")
    return key


def read_or_prompt_key(file: Path | None) -> str:
    """Return a backup's key, from the file or from the terminal."""
    if file is not None:
        return _read(file)
    try:
        return getpass.getpass("Key of the backup: ").strip()
    except EOFError as error:
        raise InvalidArgument(
            "there is no terminal to enter the backup's key: use --key-file"
        ) from error


def save_key(file: Path, key: str) -> None:
    """Append a new key to the file, and fsync it; existing content is never overwritten.

    Errors:  Conflict if another backup creates the file concurrently; OSError, after removing a
             file that this call created.
    """
    is_new = not file.exists()
    flags = os.O_WRONLY | os.O_APPEND | (os.O_CREAT | os.O_EXCL if is_new else 0)
    try:
        descriptor = os.open(file, flags, 0o600)
    except FileExistsError as error:
        raise Conflict(f"another backup has just created {file}: run the command again") from error
    try:
        with os.fdopen(descriptor, "w", encoding="ascii", newline="\n") as stream:
            stream.write(f"{key}\n")
            stream.flush()
            if stat.S_ISREG(os.fstat(descriptor).st_mode):
                os.fsync(descriptor)
    except OSError:
        if is_new:
            file.unlink()
        raise


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="ascii").strip()
    except (OSError, UnicodeError) as error:
        raise InvalidArgument(f"cannot read the key in {file}: {error}") from error
