"""Read all of a project's environments, to keep the selected one and its builds apart from them.

The other environments' private files may be missing or encrypted, so their variables may be unset.
No secret's file is opened, and no secret's command runs.
"""

from __future__ import annotations

import glob
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import Final

from skep.api.behavior_changes.v0_6 import OUTSIDE_SETTINGS
from skep.api.types.deploys.stacks import StackDefaults, StackProject
from skep.client.compose.core.binds import BindConverter, iterate_local_binds
from skep.client.compose.core.interpolation import overlay
from skep.client.compose.core.label_blocks import apply_label_blocks
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import ComposeError, Dialect, Location, Report
from skep.client.compose.core.stack_spec import select_profiles
from skep.client.compose.core.values import Scope
from skep.client.compose.environments.core.declarations import EnvironmentSources
from skep.client.compose.environments.core.isolation import Footprint, iter_conflicts
from skep.client.compose.environments.core.previews import reduce_preview
from skep.client.compose.environments.core.resources import Resource, ResourceKind, iter_resources
from skep.client.compose.environments.core.settings import iter_outside_settings
from skep.client.compose.environments.selection import Selection
from skep.client.compose.files import Files
from skep.client.compose.local_trees import read_tree
from skep.client.compose.project import Project
from skep.client.compose.variables import load_variables, resolve_environment
from skep.client.core.environments import Environment

_SAMPLE_SUFFIX: Final = "*"  # no selected name has one


class _SurveyReport(Report):
    """A report that skips the values which are invalid only because a variable is not set."""

    def __init__(self) -> None:
        super().__init__(Dialect.COMPOSE, has_new_defaults=True)
        self.keeps_unset_variables = True

    def reject(self, location: Location, text: str) -> None:
        if not _has_unset_variable(self, location):
            super().reject(location, text)


def _has_unset_variable(report: Report, location: Location) -> bool:
    keys = (unset.key for unset in report.unset_variables if unset.file == location.file)
    return any(key.startswith(location.key) for key in keys)


def isolate_environment(
    selection: Selection,
    namespace: Namespace,
    profiles: Collection[str],
    files: Files,
    defaults: StackDefaults,
    *,
    is_preview: bool,
) -> set[str]:
    """Reduce a preview, and refuse inherited resources. Errors: ComposeError.

    It adds all environments' private files to the report, and returns the services to leave out.
    """
    text_paths = set(files.text_paths)
    survey = _Survey(selection, files, namespace.report)
    omitted = survey.isolate(namespace, profiles, defaults, is_preview)
    files.text_paths = text_paths
    return omitted


def find_own_file(selection: Selection) -> str:
    """Return the file for settings of the selected environment alone; "" if it has none."""
    own, others = selection.sources, _read_others(selection)
    shared = {p for o in others if o.environment.key != own.environment.key for p in o.overlays}
    default = selection.base_paths[0] if selection.declarations.is_main(own.environment) else ""
    return next((path for path in reversed(own.overlays) if path not in shared), default)


def _read_others(selection: Selection) -> list[EnvironmentSources]:
    declarations, selected = selection.declarations, selection.sources.environment
    return [
        declarations.read_sources(e.expand(_SAMPLE_SUFFIX) if e.has_pattern else e, _SurveyReport())
        for e in declarations.environments.declared
        if e.has_pattern or e.key != selected.key
    ]


class _Survey:
    """Compares an environment with each other one. A sample name stands for a pattern."""

    def __init__(self, selection: Selection, files: Files, report: Report) -> None:
        self._selection = selection
        self._files = files
        self._report = report
        self._read_tree = cache(read_tree)
        self._others = _read_others(selection)

    def isolate(
        self,
        namespace: Namespace,
        profiles: Collection[str],
        defaults: StackDefaults,
        is_preview: bool,
    ) -> set[str]:
        sources = self._selection.sources
        self._check_flags()
        omitted = reduce_preview(namespace, self._list_own_files(sources)) if is_preview else set()
        own = self._measure(sources, namespace, profiles, omitted)
        others = [*filter(None, map(self._try_load, self._others))]
        if not self._selection.declarations.is_main(sources.environment):
            for location, text, is_new in iter_conflicts(own, others):
                if is_new and not defaults.includes(OUTSIDE_SETTINGS):
                    self._report.warn(location, text)
                else:
                    self._report.reject(location, text)
        self._report.check()
        return omitted

    def _check_flags(self) -> None:
        """Reject another environment's file in -c, COMPOSE_FILE or --env-file."""
        selection = self._selection
        own = _list_real_paths(selection.sources)
        for path in (*selection.base_paths, *selection.extra_env_files):
            for other in self._others:
                if _resolve_links(path) in _list_real_paths(other) - own:
                    text = f"belongs to the environment {other.environment.key}: leave it out"
                    raise ComposeError(Location(self._files.describe(path)).describe(text))

    def _list_own_files(self, preview: EnvironmentSources) -> list[str]:
        """Return the overlays of a preview that no permanent environment uses."""
        permanent = {
            path
            for other in (self._selection.sources, *self._others)
            if not other.environment.ttl_ns and other.environment.key != preview.environment.key
            for path in other.overlays
        }
        return [self._files.describe(path) for path in preview.overlays if path not in permanent]

    def _try_load(self, sources: EnvironmentSources) -> Footprint | None:
        """Read another environment. Its faults must not stop a fix of a more important one."""
        own, other = self._selection.sources.environment, sources.environment
        report, private = _SurveyReport(), self._report.private
        try:
            return self._load(sources, report)
        except ComposeError as error:
            is_main = self._selection.declarations.is_main(own)
            if not is_main and (own.is_temporary or not other.is_temporary):
                raise ComposeError(
                    f"cannot check what is shared with the environment {other.key}:\n"
                    f"{error.message}"
                ) from error
            text = "is invalid, so its resources and private files are unknown"
            self._report.warn(sources.location, f"{text}: {error.message.splitlines()[0]}")
            return None
        finally:
            private.secret_files.update(_expand_sample(report.private.secret_files, other))
            private.value_files.update(_expand_sample(report.private.value_files, other))

    def _load(self, sources: EnvironmentSources, report: Report) -> Footprint:
        environment = sources.environment
        overlays = [path for path in sources.overlays if os.path.isfile(path)]
        if len(overlays) < len(sources.overlays) and not environment.has_pattern:
            text = "an overlay is missing, so its resources and private files are unknown"
            self._report.warn(sources.location, text)
        scope = Scope(self._selection.directory, self._load_variables(sources, report))
        project = Project(self._files, sources.variables, report)
        model = project.load([*self._selection.base_paths, *overlays], scope, sources.location)
        apply_label_blocks(model, report, [*map(self._files.describe, overlays)])
        namespace, omitted = Namespace(environment.stack, model, report), set()
        if environment.ttl_ns:
            omitted = reduce_preview(namespace, self._list_own_files(sources))
        return self._measure(sources, namespace, ["*"], omitted)

    def _load_variables(self, sources: EnvironmentSources, report: Report) -> Mapping[str, str]:
        variables, paths = sources.variables, sources.env_files or ()
        report.private.value_files.update(paths)
        with suppress(ComposeError):  # it may be encrypted, or readable only by another user
            present = filter(os.path.isfile, paths)
            variables = load_variables(present, variables, sources.location, self._files, report)
        return overlay({"COMPOSE_PROJECT_NAME": sources.environment.stack}, variables)

    def _measure(
        self,
        sources: EnvironmentSources,
        namespace: Namespace,
        profiles: Collection[str],
        omitted: Collection[str],
    ) -> Footprint:
        model, report = select_profiles(namespace.model, profiles, omitted)[0], _SurveyReport()
        variables = self._load_variables(sources, report)
        for key, original in model["services"].items():
            service = original.copy()
            env_files = service.pop("env_file", [])
            with suppress(ComposeError):  # only `label_file` is read
                service = resolve_environment(service, variables, {}, self._files, report)
            service["env_file"], model["services"][key] = env_files, service
        trees = {m["source"]: self._read_tree(m["source"]) for m in iterate_local_binds(model)}
        active = Namespace(namespace.name, model, report)
        binds = BindConverter(active, self._selection.directory, StackProject(), trees, (), {})
        resources = [
            replace(r, is_guess=_has_unset_variable(namespace.report, r.location))
            for r in (*iter_resources(binds, self._describe_file), *iter_outside_settings(model))
        ]
        resources += (self._describe_file(*item) for item in namespace.report.included_env_files)
        declared = sources.env_files or ()
        resources += (self._describe_file(path, sources.location) for path in declared)
        # An environment may use the files that its declaration names in any way.
        own = {self._describe_file(path, sources.location).identity for path in declared}
        resources = [replace(r, is_default=True) if r.identity in own else r for r in resources]
        return Footprint(
            sources.environment, [*map(self._files.describe, sources.overlays)], resources
        )

    def _describe_file(self, path: str, location: Location) -> Resource:
        identity = ("file", _resolve_links(path))
        return Resource(
            ResourceKind.SETTING, identity, f"file {self._files.describe(path)}", location
        )


def _resolve_links(path: str) -> str:
    return path if "\0" in path else os.path.normcase(os.path.realpath(path))


def _list_real_paths(sources: EnvironmentSources) -> set[str]:
    return {*map(_resolve_links, (*sources.overlays, *(sources.env_files or ())))}


def _expand_sample(paths: Iterable[str], environment: Environment) -> Iterator[str]:
    """Yield the paths, with those of all names of a pattern in place of its sample's."""
    sample = environment.stack.removeprefix(environment.stack_pattern[:-1])
    for path in (path for path in paths if "\0" not in path):
        if environment.has_pattern and sample in path:
            yield from glob.glob(glob.escape(path).replace(sample, "*"))
        else:
            yield path
