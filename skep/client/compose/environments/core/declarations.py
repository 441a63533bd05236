"""Read the top-level `x-skep: {environments: …}` of compose files.

Declarations see only the shell's variables, since an environment chooses its own env files.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import combinations
from typing import Final

from skep.api.labels.value_types import parse_duration
from skep.api.stack_patterns import WILDCARD
from skep.client.compose.core import readers as r
from skep.client.compose.core.interpolation import overlay
from skep.client.compose.core.report import ComposeError, InvalidValue, Location, Report
from skep.client.compose.core.schema import ENVIRONMENTS_KEY
from skep.client.compose.core.values import Scope, Section, Value
from skep.client.core.environments import (
    ENVIRONMENT_VARIABLE,
    HASH_LENGTH,
    MAX_SLUG_LENGTH,
    Environment,
    Environments,
    derive_slug,
    parse_cleaning_jobs,
)

_MAX_DECLARATIONS: Final = 50  # a deploy reads the files once for each
_MAX_PREFIX_LENGTH: Final = MAX_SLUG_LENGTH - HASH_LENGTH
_KEY: Final = re.compile(r"[a-zA-Z0-9][-_./a-zA-Z0-9]{0,62}(?:(?<=[-_./])\*)?")
# With a hash in place of `*`, a service's shortened name must still start with its stack's.
_STACK_PATTERN: Final = re.compile(r"[a-zA-Z0-9][-_a-zA-Z0-9]{0,40}\*")
_STACK_NAME: Final = re.compile(r"[a-zA-Z0-9][-_a-zA-Z0-9]{0,62}")


def _read_ttl(value: Value) -> int:
    if ttl_ns := parse_duration(value.as_text()):
        return ttl_ns
    raise InvalidValue("must be a duration with a unit, such as 12h or 3d")


def _read_name(value: Value) -> str:
    if not (name := value.as_text()):  # an unset variable must not select the default
        raise InvalidValue("is empty")
    return name


def _read_cleaning_jobs(value: Value) -> tuple[str, ...]:
    try:
        return parse_cleaning_jobs(",".join(r.one_or_list_of(r.read_text)(value)))
    except ValueError as error:
        raise InvalidValue(str(error)) from None


_SETTINGS: Final[Mapping[str, r.Reader]] = {
    "stack": _read_name,
    "context": _read_name,
    "ttl": _read_ttl,
    "data-from": r.read_text,
    "clean-with": _read_cleaning_jobs,
}
_SOURCES: Final[Mapping[str, r.Reader]] = {
    "overlay": r.one_or_list_of(r.read_path),
    "env-file": r.one_or_list_of(r.read_path),
    "variables": r.assignments(None),
}


@dataclass(frozen=True, slots=True)
class EnvironmentSources:
    """The files and variables of one environment. `env_files` is None without `env-file`."""

    environment: Environment
    location: Location
    overlays: tuple[str, ...]
    env_files: tuple[str, ...] | None
    variables: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Declarations:
    """A project's environments, with the YAML value of each by its key."""

    environments: Environments
    values: Mapping[str, Value]
    project_name: str = ""

    def is_main(self, environment: Environment) -> bool:
        """Return whether only this environment has the stack that the file has without any."""
        keys = [e.key for e in self.environments.declared if e.stack == self.project_name]
        return keys == [environment.key]

    def read_sources(self, environment: Environment, report: Report) -> EnvironmentSources:
        """Expand the variables in an environment's sources. Errors: ComposeError."""
        value = replace(self.values[environment.key], report=report)
        section = _read_keys(value, environment.slug, _SOURCES)
        declared = {k: v for k, v in section.get("variables", {}).items() if v is not None}
        if ENVIRONMENT_VARIABLE in declared:
            report.reject(section.locate("variables"), f"Skep sets {ENVIRONMENT_VARIABLE} itself")
        report.check()
        return EnvironmentSources(
            environment,
            value.location,
            tuple(section.get("overlay", ())),
            tuple(section["env-file"]) if "env-file" in section else None,
            overlay({ENVIRONMENT_VARIABLE: environment.slug}, declared, value.scope.variables),
        )


def find_entry(value: Value | None, *keys: str) -> Value | None:
    """Return the value at a path of keys."""
    for key in keys:
        value = dict(value.iterate_entries()).get(key) if value and value.is_mapping else None
    return value


def read_declarations(documents: Iterable[Value], first_file: str, report: Report) -> Declarations:
    """Read the documents' environments. A later one replaces its namesake. Errors: ComposeError."""
    values: dict[str, Value] = {}
    name, location = None, Location(first_file)
    for document in documents:
        name = find_entry(document, "name") or name
        if block := find_entry(document, r.LABEL_BLOCK, ENVIRONMENTS_KEY):
            location = block.location
            if not block.is_mapping or not block.node.content:
                raise ComposeError(location.describe("must be a mapping, such as `staging: {}`"))
            values.update(block.iterate_entries())
    if len(values) > _MAX_DECLARATIONS:
        text = f"has more than {_MAX_DECLARATIONS} entries: use a pattern"
        raise ComposeError(location.describe(text))
    project_name = _read_project_name(name) if name and values else ""
    declared = []
    for key, value in values.items():
        try:
            declared.append(_read_declaration(key, value, project_name))
        except InvalidValue as error:
            report.reject(value.location, str(error))
    for first, second in combinations(declared, 2):
        if text := _explain_overlap(first, second):
            report.reject(values[second.key].location, text)
    report.check()
    return Declarations(Environments(location.file, tuple(declared)), values, project_name)


def _read_project_name(name: Value) -> str:
    if re.search(rf"\$\{{?{ENVIRONMENT_VARIABLE}\b", str(name.node.content)):
        text = f"remove {ENVIRONMENT_VARIABLE}: Skep appends the environment to each stack's name"
        raise ComposeError(name.location.describe(text))
    try:
        return name.scope.variables.get("COMPOSE_PROJECT_NAME") or _read_name(name)
    except InvalidValue as error:
        raise ComposeError(name.location.describe(str(error))) from None


def _read_keys(value: Value, slug: str, readers: Mapping[str, r.Reader]) -> Section:
    """Read some keys of a declaration. The others may need variables that are not set."""
    variables = overlay({ENVIRONMENT_VARIABLE: slug}, value.scope.variables)
    skipped: dict[str, r.Reader] = dict.fromkeys((*_SETTINGS, *_SOURCES), lambda _: None)
    read = r.section_of({**skipped, **readers})
    section: Section = read(replace(value, scope=Scope(value.scope.directory, variables)))
    return section


def _read_declaration(key: str, value: Value, project_name: str) -> Environment:
    is_pattern = WILDCARD in key
    if not _KEY.fullmatch(key) or (is_pattern and len(key) - 1 > _MAX_PREFIX_LENGTH):
        raise InvalidValue(
            f"a pattern is a prefix of up to {_MAX_PREFIX_LENGTH} characters and a final *, as in "
            "pr-* or branch/*, so that no branch's name selects another environment"
            if is_pattern
            else "a declared name has up to 63 letters, digits and -_./"
        )
    slug = derive_slug(key)
    section = _read_keys(value, slug, _SETTINGS)
    if "stack" not in section and not project_name:
        raise InvalidValue("needs `stack`, or a top-level `name`, which every checkout shares")
    stack = section.get("stack", f"{project_name}-{slug}")
    if not (_STACK_PATTERN if is_pattern else _STACK_NAME).fullmatch(stack):
        rule = (
            "41 letters, digits, - and _, and a final *"
            if is_pattern
            else "63 letters, digits, - and _"
        )
        raise InvalidValue(f"invalid stack name {stack!r}: give `stack` up to {rule}")
    return Environment(
        key=key,
        name=key,
        slug=slug,
        stack=stack,
        stack_pattern=stack,
        context=section.get("context", ""),
        ttl_ns=section.get("ttl", 0),
        data_from=section.get("data-from", ""),
        clean_with=section.get("clean-with"),
    )


def may_be_on_different_clusters(first: Environment, second: Environment) -> bool:
    """Return whether two environments both declare a context, and not the same."""
    return bool(first.context and second.context) and first.context != second.context


def _explain_overlap(first: Environment, second: Environment) -> str:
    if _overlaps(first.key, second.key) or _overlaps(first.slug, second.slug):
        return f"its name overlaps with {first.key}: rename one of them"
    has_pattern = first.has_pattern or second.has_pattern
    if _overlaps(first.stack, second.stack) and (
        has_pattern or not may_be_on_different_clusters(first, second)
    ):
        return f"its stack overlaps with {first.stack}, that of {first.key}: change `stack`"
    return ""


def _overlaps(first: str, second: str) -> bool:
    """Compare names or patterns without regard to case, as managers compare objects' names."""
    first, second = first.lower(), second.lower()
    pairs = (first, second), (second, first)
    return first == second or any(a.endswith(WILDCARD) and b.startswith(a[:-1]) for a, b in pairs)
