"""The top-level packages of Skep's source, for tests that scan all of it."""

import importlib
from collections.abc import Iterable
from pathlib import Path

_ROOT = Path(__file__).parents[2]
PACKAGES = (
    "agent",
    "engine",
    "manager",
    "protos",
    "skep",
)


def find_source_files(pattern: str, packages: Iterable[str] = PACKAGES) -> list[Path]:
    """Return the matching files of the packages, without the files that npm has installed."""
    files = (file for package in packages for file in (_ROOT / package).rglob(pattern))
    return [file for file in files if "node_modules" not in file.parts]


def import_source() -> None:
    """Import every module that a test can import; the keyless verifier runs only as a process."""
    for file in sorted(find_source_files("*.py")):
        name = ".".join(file.relative_to(_ROOT).with_suffix("").parts).removesuffix(".__init__")
        if not name.endswith((".__main__", ".keyless.worker")):
            importlib.import_module(name)


def check_installed_dashboard(folder: Path) -> None:
    """Check that an installed package `dashboard` has the built files, and not their sources."""

    def list_files(static: Path) -> set[Path]:
        return {file.relative_to(static) for file in static.rglob("*")}

    assert (folder / "static/index.html").is_file()
    assert list_files(folder / "static") == list_files(_ROOT / "skep/dashboard/static")
    assert not (folder / "web").exists()
