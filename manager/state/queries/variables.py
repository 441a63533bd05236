"""Read the variables that a service's tasks get, including those from secrets and configs."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from skep.api.env_files import parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.labels.secret_variables import (
    VariableSource,
    find_env_files,
    find_source,
    find_sources,
)
from skep.api.types.services import ServiceSpec


def read_variables(state: View | Transaction, spec: ServiceSpec) -> dict[str, str]:
    """Return a service's variables. `NAME_FILE` also gives `NAME` the content of that file."""
    template = spec.TaskTemplate
    variables: dict[str, str] = {}
    for source in find_env_files(template, spec.Labels):
        with suppress(InvalidArgument):  # the service's admission reports it
            variables |= parse_env_secret(read_content(state, source).encode())
    for entry in template.ContainerSpec.Env if template.ContainerSpec else ():
        name, _, value = entry.partition("=")
        variables[name] = value
    sources = find_sources(template, spec.Labels)
    for name, path in variables.items():
        if name.endswith("_FILE") and (file := find_source(template, path)):
            sources[name.removesuffix("_FILE")] = file
    return variables | {name: read_content(state, s).rstrip("\r\n") for name, s in sources.items()}


def read_content(state: View | Transaction, source: VariableSource) -> str:
    """Return the text of a secret or config; a placeholder if the managers do not have it."""
    stored = state.secrets.get(source.id) or state.configs.get(source.id)
    if stored is None or not stored.spec.Data:
        return f"<{source.name}>"
    return stored.spec.Data.decode(errors="replace")


def hide_contents(spec: ServiceSpec, version_ids: Iterable[str]) -> ServiceSpec:
    """Return a spec in which these secrets and configs read as placeholders."""
    ids = dict.fromkeys(version_ids, "hidden")
    return replace(spec, TaskTemplate=replace_version_ids(spec.TaskTemplate, ids)) if ids else spec
