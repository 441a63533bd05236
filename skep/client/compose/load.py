"""Find and read a stack's compose files, and return its spec.

Files are read in one of two dialects: that of `docker stack deploy` or that of Compose. An existing
stack is first read in Docker's dialect, so that Skep and Docker produce the same tasks. If the
files use Compose-only syntax, loading restarts in Compose's dialect. A new stack uses Compose's
dialect unless its files are written for a swarm, and the choice is stored for later deploys.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import msgspec

from skep.api.behavior_changes.v0_4 import COMPOSE_RULES, COMPOSE_SERVICES
from skep.api.behavior_changes.v0_5 import PRIVATE_BUILD_FILES
from skep.api.types.environments import StackEnvironment
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.plan_notes import PlanNote
from skep.api.types.sealed_secrets import SealedSecret
from skep.api.types.stacks import StackProject, StackSettings, StackSpec
from skep.client.compose.core.binds import BindConverter, iterate_local_binds
from skep.client.compose.core.builds import (
    ServiceBuild,
    ignore_unused_builds,
    take_build_secrets,
    take_builds,
)
from skep.client.compose.core.docker_socket import place_socket_users
from skep.client.compose.core.env_secrets import (
    SecretCommand,
    attach_env_secrets,
    list_secret_commands,
)
from skep.client.compose.core.failover import expand_failover
from skep.client.compose.core.interpolation import overlay
from skep.client.compose.core.label_blocks import apply_label_blocks
from skep.client.compose.core.merge import remove_duplicates
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.plan_notes import add_files_note, add_service_notes
from skep.client.compose.core.private_values import PrivateValues
from skep.client.compose.core.report import (
    ComposeError,
    ComposeRequired,
    Dialect,
    InvalidValue,
    Location,
    Report,
)
from skep.client.compose.core.stack_spec import (
    convert_stack,
    iterate_file_references,
    select_profiles,
)
from skep.client.compose.core.support import is_written_for_swarm, report_unsupported
from skep.client.compose.core.values import Scope, Section, Value
from skep.client.compose.core.yaml_nodes import Node
from skep.client.compose.environments.selection import Selection, check_sources, load_declarations
from skep.client.compose.environments.survey import isolate_environment
from skep.client.compose.files import STDIN, Files
from skep.client.compose.local_trees import is_missing_or_empty, read_tree
from skep.client.compose.project import Project
from skep.client.compose.sealed_secrets import load_sealed_secrets
from skep.client.compose.variables import find_dotenv, load_variables
from skep.client.core.environments import ENVIRONMENT_VARIABLE, Environments
from skep.client.core.project import ProjectOutline

_DEFAULT_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDE_FILES: Final = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_STACK_NAME: Final = re.compile(r"[a-zA-Z0-9][-_a-zA-Z0-9]*")
_COMMAND_LINE: Final = Location("")
_MEMBER_CONTEXT: Final = str(Path(__file__).parents[2] / "postgres_member")


@dataclass(frozen=True, slots=True)
class LoadedStack:
    """A stack's spec, with its deploy risks (`hazards`) and warnings (`FILE:LINE: KEY: text`).

    project: the project settings to store with the stack; None if it uses the defaults of 0.3.0.
    commands: the command that supplies each secret. A secret is empty until its command has run.
    builds: the build of each service that has one, by the service's full name.
    has_failover: a service was expanded into the members of a PostgreSQL group.
    sealed: the sealed files, which the managers open. Their secrets are empty.
    """

    spec: StackSpec
    warnings: tuple[str, ...]
    hazards: tuple[Hazard, ...] = ()
    project: StackProject | None = None
    commands: Mapping[str, SecretCommand] = field(default_factory=dict)
    private: PrivateValues = field(default_factory=PrivateValues)
    builds: Mapping[str, ServiceBuild] = field(default_factory=dict)
    notes: tuple[PlanNote, ...] = ()
    has_failover: bool = False
    environment: StackEnvironment | None = None
    sealed: tuple[SealedSecret, ...] = ()


def load_stack(
    paths: Sequence[str],
    name: str | None,
    environment: Mapping[str, str],
    *,
    env_files: Sequence[str] = (),
    profiles: Sequence[str] = (),
    cwd: Path | None = None,
    stdin: BinaryIO | None = None,
    files: Files | None = None,
    fetch_settings: Callable[[str], StackSettings] = lambda _name: StackSettings(),
    builds_named_images: Callable[[], bool] = lambda: True,
    environment_name: str | None = None,
    ttl_ns: int | None = None,
) -> LoadedStack:
    """Read compose files; `-` is standard input. Errors: ComposeError.

    Empty or None arguments fall back to Compose's defaults (docs/reference/compose-files.md).
    fetch_settings: returns the settings of the stack with this name.
    builds_named_images: returns whether a service that has an `image` may be built.
    environment_name: required if the files declare environments. Its stack replaces `name`.
    ttl_ns: overrides the environment's time to live.
    """
    cwd = cwd or _get_working_directory(environment)
    files, may_build = files or Files(cwd, stdin), cache(builds_named_images)
    request = _Request(paths, name, environment, env_files, profiles, cwd, files, may_build)
    request = _select_environment(request, environment_name, Report(Dialect.COMPOSE))
    files.text_paths.clear()  # the plan names only the files that the spec comes from
    settings = fetch_settings(_find_name(request))
    if request.selection is None:
        return _load_in_dialect(request, settings)
    return _load_environment(request, request.selection, settings, ttl_ns)


def _load_environment(
    request: _Request, selection: Selection, settings: StackSettings, ttl_ns: int | None
) -> LoadedStack:
    check_sources(selection, request.files)
    selected, stored = selection.sources.environment, settings.Environment
    ttl_ns = ttl_ns or selected.ttl_ns or (stored.TTL if stored else 0)
    loaded = _load_in_dialect(replace(request, is_preview=ttl_ns > 0), settings)
    variables = ((ENVIRONMENT_VARIABLE, selected.slug),)  # the shell's may name another
    return replace(
        loaded,
        environment=StackEnvironment(Name=selected.display_name, TTL=ttl_ns),
        commands={name: replace(c, variables=variables) for name, c in loaded.commands.items()},
    )


def _load_in_dialect(request: _Request, settings: StackSettings) -> LoadedStack:
    if not settings.Defaults.includes(COMPOSE_RULES):
        return _load_detecting_dialect(request, settings)
    if settings.IsNew:
        return _load_new(request, settings)
    if settings.Project.Dialect == Dialect.COMPOSE:
        return _load(request, settings, Dialect.COMPOSE)
    return _load_detecting_dialect(request, settings)


@dataclass(frozen=True, slots=True)
class MergedProject:
    """A project's model, the absolute paths of its compose files, their contents and its stack."""

    model: Section
    paths: Sequence[str]
    files: Files
    name: str
    selection: Selection | None = None


def merge_project(
    paths: Sequence[str],
    environment: Mapping[str, str],
    env_files: Sequence[str],
    profiles: Sequence[str],
    environment_name: str | None = None,
    files: Files | None = None,
    *,
    name: str | None = None,
) -> MergedProject:
    """Merge compose files by Compose's rules, without reading secrets. Errors: ComposeError.

    environment_name: an environment or a declared pattern; None for only the shared files.
    """
    cwd = _get_working_directory(environment)
    files, report = files or Files(cwd, None), Report(Dialect.COMPOSE, has_new_defaults=True)
    request = _Request(paths, name, environment, env_files, profiles, cwd, files, lambda: True)
    if environment_name:
        request = _select_environment(request, environment_name, report, allows_pattern=True)
    merged = _merge_files(request, report)
    report.check()
    model = select_profiles(merged.model, merged.profiles)[0]
    return MergedProject(model, merged.paths, files, merged.name, request.selection)


def open_files(environment: Mapping[str, str], *, may_read_pipes: bool) -> Files:
    """Return an empty cache of files for the working directory."""
    return Files(_get_working_directory(environment), None, may_read_pipes=may_read_pipes)


def list_environments(
    files: Files, paths: Sequence[str], environment: Mapping[str, str], env_files: Sequence[str]
) -> Environments:
    """Read only the declarations of environments. Errors: ComposeError."""
    request = _Request(paths, None, environment, env_files, (), files.cwd, files, lambda: True)
    return load_declarations(files, *_find_shared_files(request)).environments


def outline_project(
    files: Files,
    paths: Sequence[str],
    environment: Mapping[str, str],
    env_files: Sequence[str],
    environment_name: str | None = None,
) -> ProjectOutline:
    """Read only the names of a stack and its services, and check no more. Errors: ComposeError."""
    report = Report(Dialect.COMPOSE)
    report.keeps_unset_variables = True
    request = _Request(paths, None, environment, env_files, (), files.cwd, files, lambda: True)
    if environment_name:  # a checkout may lack the environment's own files
        request = _select_environment(request, environment_name, report)
        paths = [path for path in request.paths if path == STDIN or os.path.exists(path)]
        request = replace(request, paths=paths, env_files=())
    paths, scope = _find_project(request, report)
    documents = [_get_entries(n) for path in paths for n in files.read_yaml(path, _COMMAND_LINE)]
    services = [entry for d in documents for entry in _get_entries(d.get("services")).items()]
    has_name = scope.variables.get("COMPOSE_PROJECT_NAME") or any("name" in d for d in documents)
    return ProjectOutline(
        stack=_choose_name(request, paths, scope, report),
        file=files.describe(paths[0]),
        is_named_after_folder=not (has_name or environment_name),
        services=frozenset(name for name, _ in services),
        optional_services=frozenset(n for n, node in services if "profiles" in _get_entries(node)),
        has_includes=any("include" in document for document in documents),
    )


def _get_entries(node: Node | None) -> dict[str, Node]:
    content = node.content if node is not None and isinstance(node.content, dict) else {}
    return {key: value for key, (_, value) in content.items()}


@dataclass(frozen=True, slots=True)
class _Request:
    paths: Sequence[str]
    name: str | None
    environment: Mapping[str, str]
    env_files: Sequence[str]
    profiles: Sequence[str]
    cwd: Path
    files: Files
    builds_named_images: Callable[[], bool]
    selection: Selection | None = None
    is_preview: bool = False

    def describe_overlays(self) -> list[str]:
        return [
            *map(self.files.describe, self.selection.sources.overlays if self.selection else ())
        ]

    def make_absolute(self, path: str) -> str:
        return path if path == STDIN else os.path.normpath(self.cwd / path)


def _get_working_directory(environment: Mapping[str, str]) -> Path:
    """Return the logical working directory ($PWD), leaving symlinks unresolved as Docker does."""
    logical_cwd = Path(environment.get("PWD", ""))
    is_current = logical_cwd.is_absolute() and logical_cwd.resolve() == Path.cwd()
    return logical_cwd if is_current else Path.cwd()


def _find_shared_files(request: _Request) -> tuple[list[str], Scope]:
    """Return the compose files without overlays, and a scope with only the shell's variables."""
    report = Report(Dialect.COMPOSE)
    report.keeps_unset_variables = True
    paths = [*map(request.make_absolute, request.paths)] or _find_project(request, report)[0]
    return paths, Scope(_get_project_directory(request, paths), request.environment)


def _get_project_directory(request: _Request, paths: Sequence[str]) -> Path:
    return request.cwd if paths[0] == STDIN else Path(paths[0]).parent


def _select_environment(
    request: _Request, name: str | None, report: Report, *, allows_pattern: bool = False
) -> _Request:
    """Return the request with an environment's stack and sources. Errors: InvalidArgument."""
    paths, scope = _find_shared_files(request)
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


def _find_name(request: _Request) -> str:
    """Return the stack's name, using Compose's dialect because Docker's has no `name` key."""
    report = Report(Dialect.COMPOSE)
    return _choose_name(request, *_find_project(request, report), report)


def _load_detecting_dialect(request: _Request, settings: StackSettings) -> LoadedStack:
    try:
        return _load(request, settings, Dialect.STACK)
    except ComposeRequired:
        loaded = _load(request, settings, Dialect.COMPOSE)
    if settings.Project.Dialect != Dialect.STACK:
        return loaded
    return _with_hazard(
        loaded,
        "the files now need Compose's rules instead of Docker's, which can change their values",
        "check the variables in `skep stack plan`, or remove name, include, extends and the like",
    )


def _load_new(request: _Request, settings: StackSettings) -> LoadedStack:
    """Load a new stack, which may use either dialect since it has no existing tasks."""
    with suppress(ComposeRequired, ComposeError):
        if _is_for_swarm(request):
            return _load(request, settings, Dialect.STACK)
    try:
        return _load(request, settings, Dialect.COMPOSE)
    except ComposeError as compose_error:
        try:  # fall back to Docker's dialect, so that existing deploy scripts keep working
            loaded = _load(request, settings, Dialect.STACK)
        except (ComposeRequired, ComposeError):
            raise compose_error from None
        reason = compose_error.message.partition("\n")[0]
    return _with_hazard(
        loaded,
        f"the files get the rules of docker stack deploy, since Compose's refuse them: {reason}",
        f"correct that, and add `name: {loaded.spec.Name}`, which selects Compose's rules",
    )


def _is_for_swarm(request: _Request) -> bool:
    """Return whether the files are written for a swarm.

    Errors: ComposeRequired or ComposeError if `docker stack deploy` would reject them.
    """
    if not request.paths or Path(request.paths[0]).stem == "compose":
        # `docker stack deploy` requires -c, and the name compose.yaml is a Compose convention.
        return False
    report = Report(Dialect.STACK)
    project = Project(request.files, request.environment, report)
    model = project.load(*_find_project(request, report), _COMMAND_LINE)
    apply_label_blocks(model, report, request.describe_overlays())
    return is_written_for_swarm(model)


def _with_hazard(loaded: LoadedStack, message: str, remedy: str) -> LoadedStack:
    subject = f"stack {loaded.spec.Name}"
    hazard = Hazard(Kind=HazardKind.FILE, Object=subject, Message=message, Remedy=remedy)
    return replace(loaded, hazards=(hazard, *loaded.hazards))


class _MergedFiles(NamedTuple):
    name: str
    paths: Sequence[str]
    scope: Scope
    project: Project
    model: Section
    profiles: Sequence[str]


def _merge_files(request: _Request, report: Report) -> _MergedFiles:
    """Find and merge the compose files. The model still has the services of all profiles."""
    paths, scope = _find_project(request, report)
    name = _choose_name(request, paths, scope, report)
    if report.is_compose:
        scope = Scope(scope.directory, overlay({"COMPOSE_PROJECT_NAME": name}, scope.variables))
    project = Project(request.files, request.environment, report)
    model = project.load(paths, scope, _COMMAND_LINE)
    profiles = request.profiles or _split(scope.variables.get("COMPOSE_PROFILES", ""), ",")
    _warn_of_unknown_profiles(model, request.profiles, report)
    apply_label_blocks(model, report, request.describe_overlays())
    return _MergedFiles(name, paths, scope, project, model, profiles)


def _load(request: _Request, settings: StackSettings, dialect: Dialect) -> LoadedStack:
    report = Report(
        dialect,
        has_new_defaults=settings.Defaults.includes(COMPOSE_SERVICES),
        is_pinned=settings.Defaults.includes(COMPOSE_RULES) and bool(settings.Project.Dialect),
    )
    name, _, scope, project, model, profiles = _merge_files(request, report)
    omitted: set[str] = set()
    if request.selection is not None:
        omitted = isolate_environment(
            request.selection,
            Namespace(name, model, report),
            profiles,
            request.files,
            is_preview=request.is_preview,
        )
    attach_env_secrets(model, report)
    ignore_unused_builds(model, request.builds_named_images)
    build_secrets = take_build_secrets(model)
    all_services = model.get("services", {})
    model, inactive = select_profiles(model, profiles, omitted)
    if report.is_compose:
        project.resolve_environments(model, scope)
    model = report_unsupported(model, report)
    contents = {
        reference["file"]: request.files.read_bytes(reference["file"], reference.locate("file"))
        for reference in iterate_file_references(model)
    }
    namespace, project_settings = Namespace(name, model, report), None
    builds = take_builds(
        namespace,
        {key: all_services[key] for key in sorted(inactive)},
        build_secrets,
        request.files.read_bytes,
        omits_value_files=bool(request.selection)
        or settings.Defaults.includes(PRIVATE_BUILD_FILES),
    )
    if report.has_new_defaults:
        add_files_note(namespace, scope.directory, request.files.text_paths)
        model["services"].update({k: remove_duplicates(s) for k, s in model["services"].items()})
        sources = {mount["source"] for mount in iterate_local_binds(model)}
        trees = {source: read_tree(source) for source in sources}
        home_sources = {mount["source"] for mount in iterate_local_binds(model, "home")}
        empty_sources = set(filter(is_missing_or_empty, home_sources))
        binds = BindConverter(
            namespace, scope.directory, settings.Project, trees, empty_sources, contents
        )
        binds.place()
        project_settings = StackProject(
            Dialect=dialect, Directory=binds.node_directory, Folders=binds.data_directories
        )
    has_failover = expand_failover(namespace, builds, _MEMBER_CONTEXT)
    sealed = load_sealed_secrets(namespace, request.files)
    spec = convert_stack(namespace, inactive, contents)
    report.check()
    if report.has_new_defaults:
        spec = place_socket_users(spec, settings.Defaults, report)
        add_service_notes(namespace, spec)
    try:
        msgspec.json.encode((spec, project_settings, report.notes))
    except UnicodeEncodeError:
        raise ComposeError("a variable or a path that the files use is not valid UTF-8") from None
    commands = list_secret_commands(namespace)
    hazards, notes = tuple(report.hazards), tuple(dict.fromkeys(report.notes))
    return LoadedStack(
        spec,
        report.warnings,
        hazards,
        project_settings,
        commands,
        report.private,
        builds,
        notes,
        has_failover,
        sealed=sealed,
    )


def _find_project(request: _Request, report: Report) -> tuple[list[str], Scope]:
    """Return the compose files' absolute paths, and the project's directory and variables."""
    variables, paths = request.environment, request.paths
    env_files = request.env_files or _split(variables.get("COMPOSE_ENV_FILES", ""), ",")

    def add_variables(directory: Path) -> Mapping[str, str]:
        sources = [request.make_absolute(path) for path in env_files] or find_dotenv(directory)
        if request.selection is not None:  # an environment has no default env files
            sources = [*request.env_files]
        return load_variables(sources, variables, _COMMAND_LINE, request.files, report)

    if not paths:
        variables = add_variables(request.cwd)
        separator = variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        paths = _split(variables.get("COMPOSE_FILE", ""), separator) or _find_files(request.cwd)
    paths = [request.make_absolute(path) for path in paths]
    directory = _get_project_directory(request, paths)
    return paths, Scope(directory, add_variables(directory))


def _split(text: str, separator: str) -> list[str]:
    return [part.strip() for part in text.split(separator) if part.strip()]


def _find_files(cwd: Path) -> list[str]:
    """Search upward from `cwd` for the default compose file and its override file."""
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
            or _find_declared_name(paths, scope, request.files, report)
            or re.sub(r"[^-_a-z0-9]", "", scope.directory.name.lower()).lstrip("-_")
        )
    if report.keeps_unset_variables and "${" in name:
        raise ComposeError(f"the stack's name {name} needs a variable that is not set")
    if not _STACK_NAME.fullmatch(name):
        raise ComposeError(f"invalid stack name {name!r}: use letters, digits, - and _")
    return name


def _find_declared_name(paths: Sequence[str], scope: Scope, files: Files, report: Report) -> str:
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
