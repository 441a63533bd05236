"""The speed of the disk, as the reference for work that copies files."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path


def copy_s(directory: Path) -> float:
    """Return the time to copy a directory and sync it to disk."""
    with tempfile.TemporaryDirectory(dir=directory.parent) as target:
        os.sync()
        start_s = time.perf_counter()
        subprocess.run(["cp", "-a", directory, target], check=True)
        os.sync()
        return time.perf_counter() - start_s
