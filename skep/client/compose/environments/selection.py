"""Find a project's declarations, and the files of the selected environment."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.report import Dialect, Location, Report
from skep.client.compose.core.schema import ENVIRONMENTS_KEY
from skep.client.compose.core.values import Scope, Value
from skep.client.compose.environments.core.declarations import (
    Declarations,
    EnvironmentSources,
    find_entry,
    read_declarations,
)
from skep.client.compose.files import Files
from skep.client.compose.variables import find_dotenv


@dataclass(frozen=True, slots=True)
class Selection:
    """The selected environment, and the project that declares it.

    base_paths:  the compose files that all environments share.
    extra_env_files:  those of --env-file, which follow the declared ones.
    """

    declarations: Declarations
    sources: EnvironmentSources
    base_paths: Sequence[str]
    extra_env_files: Sequence[str]
    directory: Path


def load_declarations(files: Files, paths: Sequence[str], scope: Scope) -> Declarations:
    """Read the environments of compose files. Errors: ComposeError."""
    report = Report(Dialect.COMPOSE)
    documents = _iter_documents(files, paths, Location(""), scope, report)
    return read_declarations(documents, files.describe(paths[0]), report)


def check_sources(selection: Selection, files: Files) -> None:
    """Reject what a deploy of the environment would silently ignore. Errors: ComposeError."""
    sources, report = selection.sources, Report(Dialect.COMPOSE)
    if sources.env_files is None and not selection.extra_env_files:
        has_dotenv = find_dotenv(selection.directory)
        if inherited := sources.variables.get("COMPOSE_ENV_FILES") or (has_dotenv and ".env"):
            report.reject(
                sources.location,
                f"would inherit {inherited}, which may hold another environment's values: "
                "add `env-file: FILE`, or `env-file: []` for none",
            )
    scope, stack = Scope(selection.directory, sources.variables), sources.environment.stack
    for document in _iter_documents(files, sources.overlays, sources.location, scope, report):
        if block := find_entry(document, LABEL_BLOCK, ENVIRONMENTS_KEY):
            report.reject(block.location, "an overlay cannot declare environments")
        if (name := find_entry(document, "name")) and name.node.content != stack:
            text = f"the environment's stack is {stack}: remove this, or declare it as `stack`"
            report.reject(name.location, text)
    report.check()


def _iter_documents(
    files: Files, paths: Sequence[str], referrer: Location, scope: Scope, report: Report
) -> Iterator[Value]:
    for path in paths:
        for node in files.read_yaml(path, referrer):
            yield Value(node, Location(files.describe(path)), scope, report)
