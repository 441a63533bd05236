"""Resolve secret variables: environment variables whose values come from secrets or configs.

The label `skep.secrets.env.VARIABLE=TARGET` sets VARIABLE to the content of the secret or config
that is mounted at TARGET. With `skep.secrets.env-file=TARGET,…`, each line of such a file becomes a
variable (env_files.py). Error messages from this module never include a variable's value.
"""

from __future__ import annotations

import codecs
import posixpath
from collections.abc import Mapping
from typing import NamedTuple

from skep.api.env_files import VARIABLE_LIMIT_BYTES
from skep.api.errors import InvalidArgument
from skep.api.labels.change_mode import SECRETS_DIR
from skep.api.labels.table.secrets import SECRET_ENV_FILES, SECRET_VARIABLE
from skep.api.labels.value_types import unquote
from skep.api.types.tasks import TaskSpec


class VariableSource(NamedTuple):
    """The secret or config that supplies a variable, and the path of its file in the container."""

    kind: str
    id: str
    name: str
    path: str


def parse_variables(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the target of each secret variable, by the variable's name."""
    return {name: unquote(text) for name, text in SECRET_VARIABLE.select(labels).items()}


def list_sources(spec: TaskSpec) -> list[VariableSource]:
    """Return the secrets and configs that a task mounts as files."""
    container = spec.ContainerSpec
    if container is None:
        return []
    secrets = [
        VariableSource(
            "secret", r.SecretID, r.SecretName, resolve_secret_path(r.File.Name or r.SecretName)
        )
        for r in container.Secrets
        if r.File is not None
    ]
    configs = [
        VariableSource(
            "config", r.ConfigID, r.ConfigName, resolve_config_path(r.File.Name or r.ConfigName)
        )
        for r in container.Configs
        if r.File is not None
    ]
    return [*secrets, *configs]


def find_sources(spec: TaskSpec, labels: Mapping[str, str]) -> dict[str, VariableSource]:
    """Return the source of each secret variable. A label with an unknown target is left out.

    A relative target is resolved as a secret's path first, and then as a config's.
    """
    targets = parse_variables(labels)
    by_path = {source.path: source for source in list_sources(spec)} if targets else {}
    return {
        name: source
        for name, target in targets.items()
        if (
            source := by_path.get(resolve_secret_path(target))
            or by_path.get(resolve_config_path(target))
        )
    }


def find_source(spec: TaskSpec, target: str) -> VariableSource | None:
    """Return the secret, or else the config, that a task mounts at a target."""
    by_path = {source.path: source for source in list_sources(spec)}
    return by_path.get(resolve_secret_path(target)) or by_path.get(resolve_config_path(target))


def find_env_files(spec: TaskSpec, labels: Mapping[str, str]) -> list[VariableSource]:
    """Return a task's env files, in order. An unknown target is left out."""
    return [
        source for target in SECRET_ENV_FILES.read(labels) if (source := find_source(spec, target))
    ]


def list_variable_sources(spec: TaskSpec, labels: Mapping[str, str]) -> list[VariableSource]:
    """Return the secrets and configs that supply one or more of a task's variables."""
    return [*dict.fromkeys([*find_sources(spec, labels).values(), *find_env_files(spec, labels)])]


def list_variable_source_ids(spec: TaskSpec, labels: Mapping[str, str]) -> set[str]:
    """Return the ids of the secrets and configs that supply a task's variables."""
    return {source.id for source in list_variable_sources(spec, labels)}


def to_variable_value(name: str, content: bytes) -> str:
    """Convert a file's content to a variable's value, stripping the newline of a one-line file.

    A byte order mark, which editors on Windows add, is stripped.
    Errors:  InvalidArgument, whose message gives only the reason.
    """
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise InvalidArgument("it is UTF-16, not UTF-8")
    content = content.removeprefix(codecs.BOM_UTF8)
    line, newline, rest = content.partition(b"\n")
    value = line.removesuffix(b"\r") if newline and not rest else content
    limit_bytes = VARIABLE_LIMIT_BYTES - len(name) - len("=\0")
    if len(value) > limit_bytes:
        raise InvalidArgument(f"it is longer than {limit_bytes} bytes, the kernel's limit")
    if b"\0" in value:
        raise InvalidArgument("it contains a NUL byte")
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise InvalidArgument("it is not UTF-8 text") from None


def resolve_secret_path(target: str) -> str:
    """Return the absolute path of a secret's target in the container."""
    return posixpath.normpath(posixpath.join(SECRETS_DIR, target))


def resolve_config_path(target: str) -> str:
    """Return the absolute path of a config's target in the container."""
    return posixpath.normpath(posixpath.join("/", target))
