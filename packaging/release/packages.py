"""The Debian packages, which packaging/deb/build.sh builds."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from release.programs import run
from release.source import Source

_SEARCH_SCRIPT = "build/iframe-worker"  # packaging/site_tools.sh has downloaded and verified it


def build_site(source: Source, checkout: Path) -> Path:
    """Build the manual as HTML, and return its folder."""
    shutil.copytree(checkout / _SEARCH_SCRIPT, source.path / _SEARCH_SCRIPT)
    command = (sys.executable, "-m", "mkdocs", "build", "--quiet", "--strict")
    run(*command, cwd=source.path, NO_MKDOCS_2_WARNING="1")
    return source.path / "build/site"


def build_package(
    source: Source, system: str, architecture: str, site: Path | None, folder: Path
) -> None:
    """Build one package, with libraries that are downloaded and not copied from this machine."""
    run(
        source.path / "packaging/deb/build.sh",
        system,
        architecture,
        SKEP_DIST=str(folder),
        SKEP_SITE=str(site or ""),
        SKEP_BUILD_PYTHON=sys.executable,
    )
