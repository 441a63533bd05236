"""Read a stack's compose files, and return its spec.

Files are read in one of two dialects: that of `docker stack deploy` or that of Compose. An existing
stack is first read in Docker's dialect, so that Skep and Docker produce the same tasks. If the
files use Compose-only syntax, loading restarts in Compose's dialect. A new stack uses Compose's
dialect unless its files are written for a swarm, and the choice is stored for later deploys.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path, PurePath
from typing import BinaryIO, Final, NamedTuple

import msgspec

from skep.api.behavior_changes.v0_4 import COMPOSE_RULES, COMPOSE_SERVICES
from skep.api.behavior_changes.v0_5 import PRIVATE_BUILD_FILES
from skep.api.behavior_changes.v0_6 import PRIVATE_SHORT_NAMES
from skep.api.types.deploys.environments import StackEnvironment
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.sealed_secrets import SealedSecret
from skep.api.types.deploys.stacks import StackProject, StackSettings, StackSpec
from skep.client.compose.core.binds import BindConverter, iterate_local_binds
from skep.client.compose.core.builds import (
    ServiceBuild,
    ignore_unused_builds,
    take_build_secrets,
    take_builds,
)
from skep.client.compose.core.cleaning_jobs import activate_cleaning_jobs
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
from skep.client.compose.core.report import (
    ComposeError,
    ComposeRequired,
    Dialect,
    PrivateFiles,
    Report,
)
from skep.client.compose.core.stack_spec import (
    convert_stack,
    iterate_file_references,
    select_profiles,
)
from skep.client.compose.core.support import is_written_for_swarm, report_unsupported
from skep.client.compose.core.values import Scope, Section
from skep.client.compose.discovery import (
    COMMAND_LINE,
    LoadRequest,
    choose_name,
    find_files_and_scope,
    get_working_directory,
    split_list,
    with_environment,
)
from skep.client.compose.environments.selection import Selection, check_sources
from skep.client.compose.environments.survey import isolate_environment
from skep.client.compose.files import Files
from skep.client.compose.local_trees import is_missing_or_empty, read_tree
from skep.client.compose.project import Project
from skep.client.compose.sealed_secrets import load_sealed_secrets
from skep.client.core.environments import ENVIRONMENT_VARIABLE

_MEMBER_CONTEXT: Final = str(Path(__file__).parents[2] / "postgres_member")


@dataclass(frozen=True, slots=True)
class LoadedStack:
    """A stack's spec, with its deploy risks (`hazards`) and warnings (`FILE:LINE: KEY: text`).

    project: the project settings to store with the stack; None if it uses the defaults of 0.3.0.
    commands: the command that supplies each secret. A secret is empty until its command has run.
    builds: the build of each service that has one, by the service's full name.
    has_failover: a service was expanded into the members of a PostgreSQL group.
    sealed: the sealed files, which the managers open. Their secrets are empty.
    cleaning_jobs: the full names of the jobs that `clean-with` names.
    declares_name: the files or their variables have a name for the stack.
    """

    spec: StackSpec
    warnings: tuple[str, ...]
    hazards: tuple[Hazard, ...] = ()
    project: StackProject | None = None
    commands: Mapping[str, SecretCommand] = field(default_factory=dict)
    private: PrivateFiles = field(default_factory=PrivateFiles)
    builds: Mapping[str, ServiceBuild] = field(default_factory=dict)
    notes: tuple[PlanNote, ...] = ()
    has_failover: bool = False
    environment: StackEnvironment | None = None
    sealed: tuple[SealedSecret, ...] = ()
    cleaning_jobs: tuple[str, ...] = ()
    directory: PurePath = field(default_factory=PurePath)
    declares_name: bool = False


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
    cleaning_jobs: Sequence[str] = (),
) -> LoadedStack:
    """Read compose files; `-` is standard input. Errors: ComposeError.

    Empty or None arguments fall back to Compose's defaults (docs/reference/compose-files.md).
    fetch_settings: returns the settings of the stack with this name.
    builds_named_images: returns whether a service that has an `image` may be built.
    environment_name: required if the files declare environments. Its stack replaces `name`.
    ttl_ns: overrides the environment's time to live.
    cleaning_jobs: the services that clean a data copy, which are deployed whatever their profiles.
    """
    cwd = cwd or get_working_directory(environment)
    files, may_build = files or Files(cwd, stdin), cache(builds_named_images)
    request = LoadRequest(paths, name, environment, env_files, profiles, files, may_build)
    request = replace(request, cleaning_jobs=cleaning_jobs)
    request = with_environment(request, environment_name, Report(Dialect.COMPOSE))
    files.text_paths.clear()  # the plan names only the files that the spec comes from
    settings = fetch_settings(_find_name(request))
    if request.selection is None:
        return _load_in_dialect(request, settings)
    return _load_environment(request, request.selection, settings, ttl_ns)


def _load_environment(
    request: LoadRequest, selection: Selection, settings: StackSettings, ttl_ns: int | None
) -> LoadedStack:
    check_sources(selection, request.files)
    selected, stored = selection.sources.environment, settings.Environment
    is_undeclared = bool(stored and stored.is_preview) and not selected.is_temporary
    ttl_ns = ttl_ns or selected.ttl_ns or (stored.TTL if stored else 0)
    loaded = _load_in_dialect(replace(request, is_preview=ttl_ns > 0), settings)
    variables = ((ENVIRONMENT_VARIABLE, selected.slug),)  # the shell's may name another
    warning = selection.sources.location.describe(
        f"has no `ttl`, but stack {selected.stack} is a preview and still expires with its data: "
        "to make it permanent, remove it and deploy it again"
    )
    return replace(
        loaded,
        warnings=(*loaded.warnings, warning) if is_undeclared else loaded.warnings,
        environment=StackEnvironment(Name=selected.display_name, TTL=ttl_ns),
        commands={name: replace(c, variables=variables) for name, c in loaded.commands.items()},
    )


def _load_in_dialect(request: LoadRequest, settings: StackSettings) -> LoadedStack:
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
    directory: PurePath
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
    cwd = get_working_directory(environment)
    files, report = files or Files(cwd, None), Report(Dialect.COMPOSE, has_new_defaults=True)
    request = LoadRequest(paths, name, environment, env_files, profiles, files)
    if environment_name:
        request = with_environment(request, environment_name, report, allows_pattern=True)
    merged = _merge_files(request, report)
    report.check()
    model = select_profiles(merged.model, merged.profiles)[0]
    directory = merged.scope.directory
    return MergedProject(model, merged.paths, files, merged.name, directory, request.selection)


def _find_name(request: LoadRequest) -> str:
    """Return the stack's name, using Compose's dialect because Docker's has no `name` key."""
    report = Report(Dialect.COMPOSE)
    return choose_name(request, *find_files_and_scope(request, report), report)


def _load_detecting_dialect(request: LoadRequest, settings: StackSettings) -> LoadedStack:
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


def _load_new(request: LoadRequest, settings: StackSettings) -> LoadedStack:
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


def _is_for_swarm(request: LoadRequest) -> bool:
    """Return whether the files are written for a swarm.

    Errors: ComposeRequired or ComposeError if `docker stack deploy` would reject them.
    """
    if not request.paths or Path(request.paths[0]).stem == "compose":
        # `docker stack deploy` requires -c, and the name compose.yaml is a Compose convention.
        return False
    report = Report(Dialect.STACK)
    project = Project(request.files, request.environment, report)
    model = project.load(*find_files_and_scope(request, report), COMMAND_LINE)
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
    declares_name: bool


def _merge_files(request: LoadRequest, report: Report) -> _MergedFiles:
    """Find and merge the compose files. The model still has the services of all profiles."""
    paths, scope = find_files_and_scope(request, report)
    name = choose_name(request, paths, scope, report)
    has_variable = bool(scope.variables.get("COMPOSE_PROJECT_NAME"))
    if report.is_compose:
        scope = Scope(scope.directory, overlay({"COMPOSE_PROJECT_NAME": name}, scope.variables))
    project = Project(request.files, request.environment, report)
    model = project.load(paths, scope, COMMAND_LINE)
    profiles = request.profiles or split_list(scope.variables.get("COMPOSE_PROFILES", ""), ",")
    _warn_of_unknown_profiles(model, request.profiles, report)
    apply_label_blocks(model, report, request.describe_overlays())
    return _MergedFiles(
        name, paths, scope, project, model, profiles, has_variable or "name" in model
    )


def _load(request: LoadRequest, settings: StackSettings, dialect: Dialect) -> LoadedStack:
    report = Report(
        dialect,
        has_new_defaults=settings.Defaults.includes(COMPOSE_SERVICES),
        is_pinned=settings.Defaults.includes(COMPOSE_RULES) and bool(settings.Project.Dialect),
    )
    name, _, scope, project, model, profiles, declares_name = _merge_files(request, report)
    activate_cleaning_jobs(model, request.cleaning_jobs, report)
    omitted: set[str] = set()
    if request.selection is not None:
        omitted = isolate_environment(
            request.selection,
            Namespace(name, model, report),
            profiles,
            request.files,
            settings.Defaults,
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
    shares_short_names = (
        request.selection is None
        or name == request.selection.declarations.project_name
        or not settings.Defaults.includes(PRIVATE_SHORT_NAMES)
    )
    namespace, project_settings = Namespace(name, model, report, shares_short_names), None
    builds = take_builds(
        namespace,
        {key: all_services[key] for key in sorted(inactive)},
        build_secrets,
        request.files.read_bytes,
        scope.directory,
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
        cleaning_jobs=tuple(map(namespace.qualify_service, request.cleaning_jobs)),
        directory=scope.directory,
        declares_name=declares_name,
    )


def _warn_of_unknown_profiles(model: Section, profiles: Sequence[str], report: Report) -> None:
    services = model.get("services", {}).values()
    known = {profile for service in services for profile in service.get("profiles", ())}
    for profile in set(profiles) - known - {"*"}:
        report.warn(
            model.location, f"no service has the profile {profile}{report.suggest(profile, known)}"
        )
