"""The docs and docstrings name source files that exist, and the contracts cover every package."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[4]
PACKAGES = {path.parent.name for path in ROOT.glob("*/__init__.py")} - {"bench", "tests"}

# In backticks: the end of a Python file's path, or a folder's path from the root.
# A name with capitals, such as FEATURE/routes.py, is a pattern.
SOURCE_PATH = re.compile(rf"`([a-z0-9_/]+\.py|(?:{'|'.join(PACKAGES)})/(?:\w+/)+)`")


def list_files(folders: set[str], pattern: str) -> list[Path]:
    paths = (path for folder in folders for path in (ROOT / folder).rglob(pattern))
    return [path for path in paths if "node_modules" not in path.parts]


def test_source_paths_in_docs_and_docstrings_exist() -> None:
    sources = list_files({*PACKAGES, "bench", "examples", "packaging", "tests"}, "*.py")
    endings = {"/".join(path.parts[i:]) for path in sources for i in range(len(path.parts))}
    pages = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *list_files({*PACKAGES, "docs"}, "*.md")]

    missing = [
        f"{file.relative_to(ROOT)}: {path}"
        for file in (*pages, *list_files(PACKAGES, "*.py"))
        for path in SOURCE_PATH.findall(file.read_text())
        if path not in endings and not (ROOT / path).is_dir()
    ]

    assert missing == []


def test_import_contracts_cover_every_top_level_package() -> None:
    """import-linter can demand a layer for each subpackage, but not for each top-level package."""
    config = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    (contract,) = (c for c in config["contracts"] if c["name"].startswith("packages:"))
    names = (name for layer in contract["layers"] for name in layer.split(" | "))

    assert {name.partition(".")[0] for name in names} == PACKAGES
