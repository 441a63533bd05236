"""Find and read a stack's compose files, and return its spec.

Files that `docker stack deploy` accepts are read by its rules, so both produce the same tasks.
At the first syntax that only Compose accepts, the reading restarts with Compose's rules.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from api.types.stacks import StackSpec
from client.compose.core.interpolation import overlay
from client.compose.core.namespace import Namespace
from client.compose.core.report import ComposeRequired, Dialect, InvalidValue, Location, Report
from client.compose.core.stack_spec import convert_stack, iterate_file_users, select_profiles
from client.compose.core.support import report_unsupported
from client.compose.core.values import Scope, Section, Value
from client.compose.errors import ComposeError
from client.compose.files import STDIN, Files
from client.compose.project import Project
from client.compose.variables import find_dotenv, load_variables

_DEFAULT_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDE_FILES: Final = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_STACK_NAME: Final = re.compile(r"[a-zA-Z0-9][-_a-zA-Z0-9]*")
_COMMAND_LINE: Final = Location("")


@dataclass(frozen=True, slots=True)
class LoadedStack:
    """A stack's spec, and the warnings about its files: `FILE:LINE: KEY: text`."""

    spec: StackSpec
    warnings: tuple[str, ...]


def load_stack(
    paths: Sequence[str],
    name: str | None,
    environment: Mapping[str, str],
    *,
    env_files: Sequence[str] = (),
    profiles: Sequence[str] = (),
    cwd: Path | None = None,
    stdin: BinaryIO | None = None,
) -> LoadedStack:
    """Read compose files; `-` is standard input. Errors: ComposeError.

    Arguments that are empty or None have Compose's defaults (docs/compose-files.md).
    """
    cwd = cwd or _get_working_directory(environment)
    request = _Request(paths, name, environment, env_files, profiles, cwd, Files(cwd, stdin))
    try:
        return _load(request, Report(Dialect.STACK))
    except ComposeRequired:
        return _load(request, Report(Dialect.COMPOSE))


@dataclass(frozen=True, slots=True)
class _Request:
    paths: Sequence[str]
    name: str | None
    environment: Mapping[str, str]
    env_files: Sequence[str]
    profiles: Sequence[str]
    cwd: Path
    files: Files

    def make_absolute(self, path: str) -> str:
        return path if path == STDIN else os.path.normpath(self.cwd / path)


def _get_working_directory(environment: Mapping[str, str]) -> Path:
    """Return the working directory with the shell's symbolic links, which Docker keeps too."""
    shown = Path(environment.get("PWD", ""))
    return shown if shown.is_absolute() and shown.resolve() == Path.cwd() else Path.cwd()


def _load(request: _Request, report: Report) -> LoadedStack:
    paths, scope = _find_project(request, report)
    name = _choose_name(request, paths, scope, report)
    if report.is_compose:
        scope = Scope(scope.directory, overlay({"COMPOSE_PROJECT_NAME": name}, scope.variables))
    project = Project(request.files, request.environment, report)
    model = project.load(paths, scope, _COMMAND_LINE)
    profiles = request.profiles or _split(scope.variables.get("COMPOSE_PROFILES", ""), ",")
    _warn_of_unknown_profiles(model, request.profiles, report)
    model, inactive = select_profiles(model, profiles)
    if report.is_compose:
        project.resolve_environments(model, scope)
    model = report_unsupported(model, report)
    contents = {
        user["file"]: request.files.read_bytes(user["file"], user.locate("file"))
        for user in iterate_file_users(model)
    }
    spec = convert_stack(Namespace(name, model, report), inactive, contents)
    report.check()
    try:
        msgspec.json.encode(spec)
    except UnicodeEncodeError:
        raise ComposeError("a variable or a path that the files use is not valid UTF-8") from None
    return LoadedStack(spec, report.warnings)


def _find_project(request: _Request, report: Report) -> tuple[list[str], Scope]:
    """Return the absolute paths of the compose files, and their folder and variables."""
    variables, paths = request.environment, request.paths
    env_files = request.env_files or _split(variables.get("COMPOSE_ENV_FILES", ""), ",")

    def add_variables(directory: Path) -> Mapping[str, str]:
        sources = [request.make_absolute(path) for path in env_files] or find_dotenv(directory)
        return load_variables(sources, variables, _COMMAND_LINE, request.files, report)

    if not paths:
        variables = add_variables(request.cwd)
        separator = variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        paths = _split(variables.get("COMPOSE_FILE", ""), separator) or _find_files(request.cwd)
    paths = [request.make_absolute(path) for path in paths]
    directory = request.cwd if paths[0] == STDIN else Path(paths[0]).parent
    return paths, Scope(directory, add_variables(directory))


def _split(text: str, separator: str) -> list[str]:
    return [part.strip() for part in text.split(separator) if part.strip()]


def _find_files(cwd: Path) -> list[str]:
    """Return the default file of the nearest folder that has one, and its override file."""
    for directory in (cwd, *cwd.parents):
        main, overrides = (
            [str(directory / name) for name in names if (directory / name).is_file()]
            for names in (_DEFAULT_FILES, _OVERRIDE_FILES)
        )
        if main:
            return main[:1] + overrides[:1]
    raise ComposeError(f"there is no compose.yaml in {cwd} or above it: name a file with -c")


def _choose_name(request: _Request, paths: Sequence[str], scope: Scope, report: Report) -> str:
    name = request.name
    if name is None:
        name = (
            scope.variables.get("COMPOSE_PROJECT_NAME")
            or _find_written_name(paths, scope, request.files, report)
            or re.sub(r"[^-_a-z0-9]", "", scope.directory.name.lower()).lstrip("-_")
        )
    if not _STACK_NAME.fullmatch(name):
        raise ComposeError(f"invalid stack name {name!r}: use letters, digits, - and _")
    return name


def _find_written_name(paths: Sequence[str], scope: Scope, files: Files, report: Report) -> str:
    """Return the last top-level `name`. It is needed early, since the files can refer to it."""
    name = ""
    for path in paths:
        for node in files.read_yaml(path, _COMMAND_LINE):
            document = Value(node, Location(files.describe(path)), scope, report)
            value = dict(document.iterate_entries()).get("name") if document.is_mapping else None
            try:
                name = value.as_text() if value and not value.is_null else name
            except InvalidValue:
                continue  # the schema reports it
    return name


def _warn_of_unknown_profiles(model: Section, profiles: Sequence[str], report: Report) -> None:
    services = model.get("services", {}).values()
    known = {profile for service in services for profile in service.get("profiles", ())}
    for profile in set(profiles) - known - {"*"}:
        report.warn(
            model.location, f"no service has the profile {profile}{report.suggest(profile, known)}"
        )
