"""The speed of the disk, as the reference for work that copies files."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path


def copy_s(folder: Path) -> float:
    """Return how long a copy of a folder takes until it is on the disk."""
    with tempfile.TemporaryDirectory(dir=folder.parent) as target:
        os.sync()
        begun = time.perf_counter()
        subprocess.run(["cp", "-a", folder, target], check=True)
        os.sync()
        return time.perf_counter() - begun
