"""Build the Debian package in the clone that `skep` runs from, or was installed from."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import sys
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from msgspec import Struct

from skep.api.errors import Internal
from skep.client.machines.core.package import Platform
from skep.client.machines.packages.files import Package, read_package
from skep.process.version import DISTRIBUTION

_SCRIPT: Final = "packaging/deb/build.sh"
BUILD_TIMEOUT_S: Final = 1800.0
_SHOWN_LINES: Final = 10
_ERROR_LINE: Final = re.compile(r"error\b|^E: ", re.IGNORECASE)


class Clone(Struct, frozen=True):
    """A folder with Skep's source, and the version that it has now."""

    path: Path
    version: str


def find_clone() -> Clone | None:
    """Return the clone that this program runs from, or that pip recorded as its source."""
    for path in (Path(__file__).parents[4], _find_install_source()):
        if path is not None and (path / _SCRIPT).is_file():
            with suppress(OSError, ValueError, KeyError):
                project = tomllib.loads((path / "pyproject.toml").read_text("utf-8"))["project"]
                if project["name"] == DISTRIBUTION:
                    return Clone(path, project["version"])
    return None


def _find_install_source() -> Path | None:
    """Return the local folder that this distribution was installed from (PEP 610)."""
    from importlib.metadata import PackageNotFoundError, distribution  # noqa: PLC0415 - it is large

    with suppress(PackageNotFoundError, ValueError, KeyError):
        record = json.loads(distribution(DISTRIBUTION).read_text("direct_url.json") or "{}")
        url = urlsplit(record["url"])
        if url.scheme == "file":
            path = unquote(url.path)
            return Path(path.removeprefix("/") if sys.platform == "win32" else path)  # /C:/…
    return None


def can_build_here() -> bool:
    """Return whether this computer can run the clone's build."""
    return sys.platform == "linux" and shutil.which("dpkg-deb") is not None


def build_package(clone: Clone, platform: Platform, folder: Path) -> Package:
    """Build the clone's package into an empty folder. Errors: Internal."""
    import subprocess  # noqa: PLC0415 - slow to import

    try:
        result = subprocess.run(
            [clone.path / _SCRIPT, platform.system, platform.architecture],
            env={**os.environ, "SKEP_DIST": str(folder)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=BUILD_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Internal(f"cannot build the package in {clone.path}: {error}") from error
    lines = result.stdout.decode(errors="replace").splitlines()
    if result.returncode or not lines:
        heading = f"the build of the package for {platform} failed in {clone.path}:"
        command = shlex.join([str(clone.path / _SCRIPT), platform.system, platform.architecture])
        advice = f"To repeat the build: {command}"
        raise Internal(describe_build_failure(heading, result.stdout, advice))
    # The last line names the file. A clone of an older release writes it into its own dist/.
    return read_package(clone.path / lines[-1], f"the clone {clone.path}")


def describe_build_failure(heading: str, output: bytes, advice: str) -> str:
    """Save a failed build's output, and return a message with its main lines."""
    lines = _select_lines(output.decode(errors="replace").splitlines())
    return "\n".join([heading, *lines, _save_log(output) + advice])


def _select_lines(lines: list[str]) -> list[str]:
    """Return the first errors and the last lines: pip ends with a summary that omits the cause."""
    earlier, last = lines[:-_SHOWN_LINES], lines[-_SHOWN_LINES:]
    errors = [*filter(_ERROR_LINE.search, earlier)][:_SHOWN_LINES]
    return [*errors, "...", *last] if earlier else last


def _save_log(output: bytes) -> str:
    """Write a build's output to a file that stays; return a sentence that names it, or ""."""
    import tempfile  # noqa: PLC0415 - slow to import

    try:
        with tempfile.NamedTemporaryFile(prefix="skep-build-", suffix=".log", delete=False) as log:
            log.write(output)
    except OSError:
        return ""
    return f"The whole output is in {log.name}. "
