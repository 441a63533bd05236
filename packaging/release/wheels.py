"""The two wheels: skep-engine is a whole node, and skep-client is the client alone."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from release.programs import run

_PACKAGING = Path(__file__).parents[1]


def build_node_wheel(source: Path, folder: Path) -> None:
    """Build the wheel that `pip install .` would install."""
    _build_wheel(source, folder)


def build_client_wheel(source: Path, folder: Path) -> None:
    """Build the client's wheel from a copy of the files that it needs."""
    with tempfile.TemporaryDirectory() as project:
        # A process of its own imports `skep` from the source, and not from the environment.
        command = (sys.executable, "-B", "-m", "release.client_project", project)
        run(*command, cwd=source, PYTHONPATH=f"{source}:{_PACKAGING}")
        _build_wheel(Path(project), folder)


def _build_wheel(project: Path, folder: Path) -> None:
    flags = ("-q", "--no-deps", "--no-index", "--no-build-isolation", "--wheel-dir", folder)
    run(sys.executable, "-m", "pip", "wheel", *flags, project)
