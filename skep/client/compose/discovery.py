"""Find a project's compose files, its variables and the name of its stack."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from skep.client.compose.core.report import ComposeError, Dialect, InvalidValue, Location, Report
from skep.client.compose.core.values import Scope, Value
from skep.client.compose.environments.selection import Selection, load_declarations
from skep.client.compose.files import STDIN, Files
from skep.client.compose.variables import find_dotenv, load_variables

_DEFAULT_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDE_FILES: Final = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_STACK_NAME: Final = re.compile(r"[a-zA-Z0-9][-_a-zA-Z0-9]*")
COMMAND_LINE: Final = Location("")


@dataclass(frozen=True, slots=True)
class LoadRequest:
    """The arguments and surroundings of one reading of a project."""

    paths: Sequence[str]
    name: str | None
    environment: Mapping[str, str]
    env_files: Sequence[str]
    profiles: Sequence[str]
    files: Files
    builds_named_images: Callable[[], bool] = lambda: True
    selection: Selection | None = None
    is_preview: bool = False
    cleaning_jobs: Sequence[str] = ()

    def describe_overlays(self) -> list[str]:
        """Return the environment's overlays, as messages name them."""
        return [
            *map(self.files.describe, self.selection.sources.overlays if self.selection else ())
        ]

    def make_absolute(self, path: str) -> str:
        """Resolve a path against the working directory; `-` stays."""
        return path if path == STDIN else os.path.normpath(self.files.cwd / path)


def get_working_directory(environment: Mapping[str, str]) -> Path:
    """Return the logical working directory ($PWD), leaving symlinks unresolved as Docker does."""
    logical_cwd = Path(environment.get("PWD", ""))
    is_current = logical_cwd.is_absolute() and logical_cwd.resolve() == Path.cwd()
    return logical_cwd if is_current else Path.cwd()


def find_files_and_scope(request: LoadRequest, report: Report) -> tuple[list[str], Scope]:
    """Return the compose files' absolute paths, and the project's directory and variables."""
    variables, paths, cwd = request.environment, request.paths, request.files.cwd
    env_files = request.env_files or split_list(variables.get("COMPOSE_ENV_FILES", ""), ",")

    def add_variables(directory: Path) -> Mapping[str, str]:
        sources = [request.make_absolute(path) for path in env_files] or find_dotenv(directory)
        if request.selection is not None:  # an environment has no default env files
            sources = [*request.env_files]
        return load_variables(sources, variables, COMMAND_LINE, request.files, report)

    if not paths:
        variables = add_variables(cwd)
        separator = variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        paths = split_list(variables.get("COMPOSE_FILE", ""), separator) or _find_default_files(cwd)
    paths = [request.make_absolute(path) for path in paths]
    directory = _get_project_directory(request, paths)
    return paths, Scope(directory, add_variables(directory))


def find_shared_files(request: LoadRequest) -> tuple[list[str], Scope]:
    """Return the compose files without overlays, and a scope with only the shell's variables."""
    report = Report(Dialect.COMPOSE)
    report.keeps_unset_variables = True
    paths = [*map(request.make_absolute, request.paths)] or find_files_and_scope(request, report)[0]
    return paths, Scope(_get_project_directory(request, paths), request.environment)


def with_environment(
    request: LoadRequest, name: str | None, report: Report, *, allows_pattern: bool = False
) -> LoadRequest:
    """Return the request with an environment's stack and sources. Errors: InvalidArgument."""
    paths, scope = find_shared_files(request)
    declarations = load_declarations(request.files, paths, scope)
    if not declarations.values and not name:
        return request
    environment = declarations.environments.require(name, allows_pattern=allows_pattern)
    if environment.has_pattern and name == environment.key:
        environment = environment.expand("any")
    sources = declarations.read_sources(environment, report)
    paths = [paths[0], *(path for path in paths[1:] if path not in sources.overlays)]
    extra_env_files = [*map(request.make_absolute, request.env_files)]
    return replace(
        request,
        paths=[*paths, *sources.overlays],
        name=environment.stack,
        environment=sources.variables,
        env_files=[*(sources.env_files or ()), *extra_env_files],
        selection=Selection(declarations, sources, paths, extra_env_files, Path(scope.directory)),
    )


def choose_name(request: LoadRequest, paths: Sequence[str], scope: Scope, report: Report) -> str:
    """Return the stack's name: the given, the declared or the folder's. Errors: ComposeError."""
    name = request.name
    if name is None:
        name = (
            scope.variables.get("COMPOSE_PROJECT_NAME")
            or _find_declared_name(paths, scope, request.files, report)
            or re.sub(r"[^-_a-z0-9]", "", scope.directory.name.lower()).lstrip("-_")
        )
    if report.keeps_unset_variables and "${" in name:
        raise ComposeError(f"the stack's name {name} needs a variable that is not set")
    if not _STACK_NAME.fullmatch(name):
        raise ComposeError(f"invalid stack name {name!r}: use letters, digits, - and _")
    return name


def split_list(text: str, separator: str) -> list[str]:
    """Return the non-empty items of a variable such as COMPOSE_FILE."""
    return [part.strip() for part in text.split(separator) if part.strip()]


def _get_project_directory(request: LoadRequest, paths: Sequence[str]) -> Path:
    return request.files.cwd if paths[0] == STDIN else Path(paths[0]).parent


def _find_default_files(cwd: Path) -> list[str]:
    """Search upward from `cwd` for the default compose file and its override file."""
    for directory in (cwd, *cwd.parents):
        main, overrides = (
            [str(directory / name) for name in names if (directory / name).is_file()]
            for names in (_DEFAULT_FILES, _OVERRIDE_FILES)
        )
        if main:
            return main[:1] + overrides[:1]
    raise ComposeError(f"there is no compose.yaml in {cwd} or above it: name a file with -c")


def _find_declared_name(paths: Sequence[str], scope: Scope, files: Files, report: Report) -> str:
    """Return the last top-level `name`. It is needed early, since the files can refer to it."""
    name = ""
    for path in paths:
        for node in files.read_yaml(path, COMMAND_LINE):
            document = Value(node, Location(files.describe(path)), scope, report)
            value = dict(document.iterate_entries()).get("name") if document.is_mapping else None
            try:
                name = value.as_text() if value and not value.is_null else name
            except InvalidValue:
                continue  # the schema reports it
    return name
