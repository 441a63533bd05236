"""Write the Python project `skep-client` into a folder: `python -m release.client_project FOLDER`.

It has the modules that `skep.client` imports, directly or not, so no list needs to be kept.
"""

from __future__ import annotations

import json
import shutil
import sys
import tomllib
from pathlib import Path

import grimp

import skep
from skep.client.bundle.vocabulary import NODE_WORDS_FILE, format_word_pairs
from skep.process.version import describe_checkout

_ROOT = Path(skep.__file__).parents[1]
_OTHER_FILES = (
    "LICENSE",
    "skep/__main__.py",
    "skep/api/recipes/*.toml",
    "skep/dashboard/static/**/*",
    "skep/postgres_member/**/*",  # the context of an image that `skep deploy` builds
    "skep/process/release.json",
)
_PYPROJECT = """
[build-system]
requires = {build_requires}
build-backend = "setuptools.build_meta"

[project]
name = "skep-client"
version = "{project[version]}"
description = "The client of Skep, a container engine and swarm orchestrator"
license = "{project[license]}"
license-files = ["LICENSE"]
requires-python = "{project[requires-python]}"
dependencies = {dependencies}
scripts.skep = "{project[scripts][skep]}"

[tool.setuptools]
packages = ["skep"]
package-data.skep = ["**/*"]
"""


def write_project(folder: Path) -> None:
    """Copy the client's files, and add the generated ones."""
    for path in _list_files():
        target = folder / path.relative_to(_ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, target)
    (folder / NODE_WORDS_FILE.relative_to(_ROOT)).write_text(format_word_pairs(), "utf-8")
    (folder / "skep/process/revision").write_text(describe_checkout(_ROOT))
    (folder / "pyproject.toml").write_text(_format_pyproject())


def _list_files() -> set[Path]:
    graph = grimp.build_graph("skep", cache_dir=None)
    modules: set[str] = set()
    pending = graph.find_descendants("skep.client")
    while pending:
        modules.add(module := pending.pop())
        package = module.rpartition(".")[0] or module
        pending |= {package, *graph.find_modules_directly_imported_by(module)} - modules
    stems = (_ROOT / module.replace(".", "/") for module in modules)
    files = {stem / "__init__.py" if stem.is_dir() else stem.with_suffix(".py") for stem in stems}
    others = (path for pattern in _OTHER_FILES for path in _ROOT.glob(pattern))
    return files | {path for path in others if path.is_file() and path.suffix != ".pyc"}


def _format_pyproject() -> str:
    node = tomllib.loads((_ROOT / "pyproject.toml").read_text("utf-8"))
    # The node's own libraries have a marker for Linux.
    dependencies = [text for text in node["project"]["dependencies"] if ";" not in text]
    return _PYPROJECT.format(
        project=node["project"],
        build_requires=json.dumps(node["build-system"]["requires"]),
        dependencies=json.dumps(dependencies),
    )


if __name__ == "__main__":
    write_project(Path(sys.argv[1]))
