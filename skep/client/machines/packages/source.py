"""Send Skep's source to a machine, which builds the Debian package for its own platform.

The source is a clone, or the files that pip has installed. `data-files` in pyproject.toml lists
all that a build needs besides the Python packages, and where pip puts it.
"""

from __future__ import annotations

import io
import posixpath
import sys
import tarfile
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from skep.api.errors import Internal, SkepError
from skep.client.machines.machine import Machine
from skep.client.machines.packages.clone import BUILD_TIMEOUT_S, describe_build_failure
from skep.client.machines.packages.files import Package, read_package
from skep.client.machines.packages.install import CACHE_DIR
from skep.process.version import DISTRIBUTION, installed_version

_PYTHON_PACKAGES: Final = ("agent", "engine", "manager", "protos", "skep")
_DASHBOARD_SOURCE: Final = "skep/dashboard/web"
_DATA_DIR: Final = "share/skep"

_MAKE_FOLDER: Final = f"mkdir -p {CACHE_DIR}; mktemp -d {CACHE_DIR}/build.XXXXXX"
_REMOVE_FOLDER: Final = f'rm -rf "$1"; rmdir {CACHE_DIR} 2>/dev/null || true'
# The trap serves a lost connection, after which the client cannot remove the folder.
_BUILD: Final = f"""
trap '{_REMOVE_FOLDER}; exit 1' HUP PIPE TERM
mkdir "$1/source"
tar -xzf - -C "$1/source"
code=0
nice "$1/source/packaging/deb/build_on_server.sh" "$1" >"$1/log" 2>&1 </dev/null || code=$?
output=$(cat "$1/log")
printf '%s\\n' "$output"
[ $code = 0 ] || exit $code
mv "$(tail -n 1 "$1/log")" "$1/skep.deb"
"""


class Source(Struct, frozen=True):
    """Skep's source on this computer.

    root:    the folder with the Python packages.
    prefix:  the folder below which pip has put the data files; None in a clone.
    """

    version: str
    root: Path
    prefix: Path | None = None


def find_installed_source() -> Source | None:
    """Return the files of this installation; None unless pip or uv has made it."""
    from importlib.metadata import PackageNotFoundError, files  # noqa: PLC0415 - it is large

    with suppress(PackageNotFoundError):
        for file in files(DISTRIBUTION) or ():
            if file.match(f"{_DATA_DIR}/pyproject.toml"):
                prefix = Path(file.locate()).parents[2]
                return Source(installed_version(), Path(__file__).parents[4], prefix)
    return None


def build_on_machine(source: Source, machine: Machine, folder: Path) -> Package:
    """Build a machine's package there, and copy it into an empty local folder.

    The machine keeps nothing of the build. Errors: Internal, Unavailable, ScriptFailed.
    """
    archive = pack_source(source)
    work = machine.run(_MAKE_FOLDER).stdout.strip()
    try:
        result = machine.run(_BUILD, work, stdin=archive, timeout_s=BUILD_TIMEOUT_S, check=False)
        if result.exit_code:
            raise Internal(
                describe_build_failure(
                    f"the build of the package failed on {machine.destination}:",
                    (result.stdout + result.stderr).encode(),
                    "The machine must reach its apt mirror and PyPI. Otherwise run `make deb` in a "
                    "clone on Debian or Ubuntu, and name the file with --package",
                )
            )
        machine.download(f"{work}/skep.deb", folder / "skep.deb")
    finally:
        with suppress(SkepError):
            machine.run(_REMOVE_FOLDER, work)
    return read_package(folder / "skep.deb", f"a build on {machine.destination}")


def pack_source(source: Source) -> bytes:
    """Return a tar.gz with the layout of a clone, the same on any system. Errors: Internal."""
    buffer = io.BytesIO()
    try:
        with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=6) as tar:
            for name, path in sorted(_list_files(source)):
                data = path.read_bytes()
                if sys.platform == "win32" and b"\0" not in data:  # Git writes CRLF there
                    data = data.replace(b"\r\n", b"\n")
                member = tarfile.TarInfo(name)
                member.size, member.mtime = len(data), int(path.stat().st_mtime)
                member.mode = 0o755 if data.startswith(b"#!") else 0o644
                tar.addfile(member, io.BytesIO(data))
    except OSError as error:
        raise Internal(f"cannot read Skep's source: {error}") from error
    return buffer.getvalue()


def _list_files(source: Source) -> Iterator[tuple[str, Path]]:
    """Yield each file's path in a clone, and its path here."""
    for package in _PYTHON_PACKAGES:
        yield from _walk(source.root / package, package)
    project_dir = source.root if source.prefix is None else source.prefix / _DATA_DIR
    project = tomllib.loads((project_dir / "pyproject.toml").read_text("utf-8"))
    for installed_dir, patterns in project["tool"]["setuptools"]["data-files"].items():
        for clone_dir, pattern in map(posixpath.split, patterns):
            here = source.prefix / installed_dir if source.prefix else source.root / clone_dir
            yield from ((posixpath.join(clone_dir, path.name), path) for path in here.glob(pattern))


def _walk(directory: Path, name: str) -> Iterator[tuple[str, Path]]:
    for path in directory.iterdir():
        child = f"{name}/{path.name}"
        if path.name.startswith(".") or path.name == "__pycache__" or child == _DASHBOARD_SOURCE:
            continue
        yield from _walk(path, child) if path.is_dir() else [(child, path)]
