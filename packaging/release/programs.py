"""Run the programs that build a release."""

from __future__ import annotations

import os
import shlex
import subprocess
from pathlib import Path

_SHOWN_LINES = 30


class ReleaseError(Exception):
    """The release cannot be made. The message says why, and what to do."""


def run(*command: str | Path, cwd: Path | None = None, **variables: str) -> str:
    """Run a program with additional variables, and return its output. Errors: ReleaseError."""
    result = subprocess.run(
        command,
        cwd=cwd,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    if result.returncode:
        lines = (result.stdout + result.stderr).splitlines()[-_SHOWN_LINES:]
        raise ReleaseError("\n".join([f"`{shlex.join(map(str, command))}` failed:", *lines]))
    return result.stdout
