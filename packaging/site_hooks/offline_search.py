"""Add iframe-worker to the site, so that its search works from file:// without another host."""

from __future__ import annotations

from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files

_PACKAGE = Path(__file__).resolve().parents[2] / "build/iframe-worker"
_SOURCES = {
    "assets/javascripts/iframe-worker.js": _PACKAGE / "shim/index.js",
    "assets/javascripts/iframe-worker.LICENSE.txt": _PACKAGE / "LICENSE",
}


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the script and its licence."""
    for uri, path in _SOURCES.items():
        if not path.exists():
            raise PluginError(f"{path} is missing: run `make docs`, which downloads it")
        files.append(File.generated(config, uri, abs_src_path=str(path)))
    return files
