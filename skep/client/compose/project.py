"""Merge compose files into one application model, following `include` and `extends`."""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath
from typing import Any, Final

from skep.client.compose.core.merge import merge_as_compose, merge_as_docker
from skep.client.compose.core.private_files import list_sealed_files, record_private_files
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.report import (
    CHARACTERS_PER_VALUE,
    ComposeError,
    InvalidValue,
    Location,
    Report,
)
from skep.client.compose.core.schema import OBJECT_KINDS, read_document
from skep.client.compose.core.sealed_files import list_sources
from skep.client.compose.core.values import Dictionary, Scope, Section, Value
from skep.client.compose.files import Files, decode_text
from skep.client.compose.variables import find_dotenv, load_variables, resolve_environment

MAX_REFERENCE_DEPTH: Final = 20
_VALUES_PER_FILE: Final = 20


class Project:
    """Loads a stack's files in one dialect."""

    def __init__(self, files: Files, shell_variables: Mapping[str, str], report: Report) -> None:
        self._files = files
        self._shell = shell_variables
        self._report = report
        self._directory: PurePath = files.cwd
        self._extended_files: dict[tuple[str, int], tuple[Scope, Section]] = {}
        # Maps each included service to the variables used to interpolate its `env_file`.
        self._included_variables: dict[str, Mapping[str, str]] = {}

    def load(
        self, paths: Sequence[str], scope: Scope, referrer: Location, parents: Sequence[str] = ()
    ) -> Section:
        """Merge files in order. `parents` are the files that include them. Errors: ComposeError."""
        if not parents:
            self._directory = scope.directory
        documents = [
            (path, document) for path in paths for document in self._read(path, scope, referrer)
        ]
        self._report.check()  # after reading all files, since any of them can change the dialect
        model = Section(Location(self._files.describe(paths[0])))
        for path, document in documents:
            if not self._report.is_compose:  # Docker loads `env_file` before it merges
                self.resolve_environments(document, scope)
                model = merge_as_docker(model, document, self._report)
                continue
            if "services" in document:
                services = document["services"].copy()
                for name in services:
                    services[name] = self._extend(name, document, path, scope, ())
                document["services"] = services
            for include in document.pop("include", ()):
                self._include(include, document, scope, [*parents, path])
            self._report.spend(document.location, sum(len(model.get(k, ())) for k in OBJECT_KINDS))
            model = merge_as_compose(model, document)
        self._report.check()
        return model

    def resolve_environments(self, model: Section, scope: Scope) -> None:
        """Load the env files and label files into the model's services."""
        services = model.get("services", {})
        for name, service in services.items():
            variables = self._included_variables.get(name, scope.variables)
            services[name] = resolve_environment(
                service, variables, self._shell, self._files, self._report
            )

    def _read(self, path: str, scope: Scope, referrer: Location) -> list[Section]:
        location = Location(self._files.describe(path))
        documents: list[Section] = []
        for node in self._files.read_yaml(path, referrer):
            self._report.spend(location, node.size + _VALUES_PER_FILE)
            value = Value(node, location, scope, self._report)
            if documents and not value.is_null:  # Docker reads only the first document
                self._report.require_compose()
            try:
                documents.append(read_document(value))
            except InvalidValue:
                text = "is not a compose file: expected a mapping with the key services"
                raise ComposeError(location.describe(text)) from None
            record_private_files(documents[-1], self._report.private)
            self._record_sealed_sources(documents[-1], location)
        # If --env-file replaces `.env`, that file holds the values of another stack.
        self._report.private.value_files.add(str(scope.directory / ".env"))
        return documents

    def _record_sealed_sources(self, document: Section, location: Location) -> None:
        """Record the plain files that were sealed. A sealed file need not exist yet."""
        for path in filter(os.path.isfile, list_sealed_files(document)):
            try:
                content = self._files.read_bytes(path, location)
                sources = list_sources(decode_text(content, self._files.describe(path)))
            except ComposeError:
                text = "is unreadable, so builds cannot leave out the files that were sealed"
                self._report.warn(location, f"{self._files.describe(path)} {text}")
            else:
                self._report.private.secret_files.update(str(self._directory / s) for s in sources)

    def _extend(
        self, name: str, document: Section, path: str, scope: Scope, chain: tuple[str, ...]
    ) -> Section:
        """Return a service of a document, merged into the service that it extends."""
        service: Section = document["services"][name]
        if "extends" not in service:
            return service
        extends, link = service["extends"], f"{name} in {self._files.describe(path)}"
        _check_chain(chain, link, extends.location)
        if "file" in extends:
            path = extends["file"]
            scope, document = self._read_extended(path, scope, extends.location)
        base_name, candidates = extends["service"], document.get("services", {})
        if base_name not in candidates:
            text = f"{self._files.describe(path)} has no service {base_name}"
            raise ComposeError(
                extends.location.describe(text + self._report.suggest(base_name, candidates))
            )
        base = self._extend(base_name, document, path, scope, (*chain, link))
        self._report.spend(extends.location, _count_values(base))
        extended = merge_as_compose(base, service)
        del extended["extends"]
        return extended

    def _read_extended(self, path: str, scope: Scope, referrer: Location) -> tuple[Scope, Section]:
        key = (path, id(scope.variables))
        if key not in self._extended_files:
            scope = Scope(Path(path).parent, scope.variables)
            documents = self._read(path, scope, referrer)
            self._report.check()
            merged = functools.reduce(merge_as_compose, documents, Section(referrer))
            self._extended_files[key] = scope, merged
        return self._extended_files[key]

    def _list_env_files(self, include: Section, directory: Path) -> list[str]:
        """Record the env files of an included project, and return the files to read."""
        paths: list[str] = include.get("env_file") or find_dotenv(directory)
        self._report.included_env_files += ((path, include.location) for path in paths)
        self._report.private.value_files.update(paths)
        may_be_missing = self._report.keeps_unset_variables
        return [path for path in paths if not may_be_missing or Path(path).is_file()]

    def _include(
        self, include: Section, document: Section, scope: Scope, parents: Sequence[str]
    ) -> None:
        """Add the objects of another project to a document, whose own definitions override them."""
        paths, location = include["path"], include.location
        if not paths:
            raise ComposeError(location.describe("names no file"))
        for path in paths:
            chain = [self._files.describe(parent) for parent in parents]
            _check_chain(chain, self._files.describe(path), location)
        directory = Path(include.get("project_directory") or Path(paths[0]).parent)
        env_files = self._list_env_files(include, directory)
        variables = load_variables(env_files, scope.variables, location, self._files, self._report)
        included = self.load(paths, Scope(directory, variables), location, parents)
        if included.get(LABEL_BLOCK):
            text = "an included file cannot declare environments: move them to the main file"
            raise ComposeError(included.locate(LABEL_BLOCK).describe(text))
        for name in included.get("services", ()):
            self._included_variables.setdefault(name, variables)
        for kind in OBJECT_KINDS:
            for name, definition in included.get(kind, {}).items():
                objects = document.setdefault(kind, Dictionary(location))
                if name in objects.replaced:  # by !reset or !override
                    continue
                own = objects.setdefault(name, definition)
                if own != definition or own.replaced:
                    self._report.spend(location, _count_values(definition))
                    if build := definition.get("build"):  # the override has another directory
                        build.setdefault("context", build["directory"])
                    objects[name] = merge_as_compose(definition, own)


def _check_chain(chain: Sequence[str], link: str, location: Location) -> None:
    """Reject a chain of references that is circular or too long. Errors: ComposeError."""
    if link in chain:
        raise ComposeError(location.describe(f"forms a cycle: {' -> '.join([*chain, link])}"))
    if len(chain) >= MAX_REFERENCE_DEPTH:
        text = f"references are nested more than {MAX_REFERENCE_DEPTH} levels deep"
        raise ComposeError(location.describe(text))


def _count_values(value: Any) -> int:
    if isinstance(value, dict | list):
        return 1 + sum(map(_count_values, value.values() if isinstance(value, dict) else value))
    return 1 + len(value) // CHARACTERS_PER_VALUE if isinstance(value, str) else 1
