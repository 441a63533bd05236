"""Convert a task's secrets and configs to files: path, owner, mode and content.

Source:  docker service create, `--secret` and `--config`: targets, owners and modes. Templates in
         their content can use `secret`, `config` and `env`, besides the placeholders of services.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.core.task_to_container import (
    TemplateNodeInfo,
    build_template_context,
    expand_container_spec,
)
from api.change_mode import SECRETS_DIR
from api.container_templates import TEMPLATE_NAME
from api.errors import InvalidArgument, NotFound
from api.templates.errors import CallError, excerpt
from api.templates.execute import render
from api.templates.limits import Budget
from api.templates.swarm_functions import Lookup, build_payload_functions
from api.types.assignments import AssignedConfig, AssignedSecret, AssignedTask
from api.types.objects import Driver
from api.types.secrets import FileTarget

_MODE_MASK = 0o7777


@dataclass(frozen=True, slots=True)
class TaskFile:
    """A file for a task at `target`. The content never appears in a `repr`."""

    target: str
    uid: int
    gid: int
    mode: int
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class TaskFileMount:
    """A bind mount of the host file `source` at `target` in the container.

    If `link` is set, that symbolic link on the host is mounted on top.
    """

    source: str
    target: str
    link: str = ""


class MissingDependency(NotFound):
    """The assignment lacks a secret or config of the task."""

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} not found")


def build_task_files(
    task: AssignedTask,
    node: TemplateNodeInfo,
    secrets: Mapping[str, AssignedSecret],
    configs: Mapping[str, AssignedConfig],
) -> list[TaskFile]:
    """Return a task's secret and config files, with their templates expanded.

    Errors:  MissingDependency, TemplateError, InvalidArgument for an owner that is not a number.
    """
    spec = expand_container_spec(task, node)
    task_secrets: dict[str, bytes] = {}
    task_configs: dict[str, bytes] = {}
    # For each file: its owner and mode, its path, its content, and its template driver.
    unexpanded_files: list[tuple[FileTarget, str, bytes, Driver | None]] = []
    for secret_ref in spec.Secrets:
        secret = secrets.get(secret_ref.SecretID)
        if secret is None:
            raise MissingDependency("secret", secret_ref.SecretName or secret_ref.SecretID)
        if secret_ref.File is not None:
            task_secrets[secret_ref.File.Name] = secret.Data
            path = _resolve_path(SECRETS_DIR, secret_ref.File.Name or secret.Name)
            unexpanded_files.append((secret_ref.File, path, secret.Data, secret.Templating))
    for config_ref in spec.Configs:
        config = configs.get(config_ref.ConfigID)
        if config is None:
            raise MissingDependency("config", config_ref.ConfigName or config_ref.ConfigID)
        if config_ref.File is not None:
            task_configs[config_ref.File.Name] = config.Data
            path = _resolve_path("/", config_ref.File.Name or config.Name)
            unexpanded_files.append((config_ref.File, path, config.Data, config.Templating))
    functions = build_payload_functions(
        secret=_make_lookup("secret", task_secrets),
        config=_make_lookup("config", task_configs),
        env=_make_lookup("env", _parse_env(spec.Env), b""),
    )
    context = build_template_context(task, node).to_record()

    def expand(data: bytes, templating: Driver | None) -> bytes:
        if templating is None or not templating.Name:
            return data
        if templating.Name != "golang":
            raise InvalidArgument(f'unknown template driver: "{templating.Name}"')
        return render(TEMPLATE_NAME, data, context, functions, Budget(is_stored=True))

    return [
        TaskFile(
            target=path,
            uid=_parse_id("UID", file_target.UID),
            gid=_parse_id("GID", file_target.GID),
            mode=file_target.Mode & _MODE_MASK,
            content=expand(data, templating),
        )
        for file_target, path, data, templating in unexpanded_files
    ]


def _resolve_path(directory: str, name: str) -> str:
    return posixpath.normpath(posixpath.join(directory, name))


def _parse_id(kind: str, text: str) -> int:
    if not text:
        return 0
    if not text.isdecimal() or int(text) >= 1 << 32:
        raise InvalidArgument(f'the {kind} of a secret or config must be a number, not "{text}"')
    return int(text)


def _parse_env(env: list[str]) -> dict[str, bytes]:
    pairs = (variable.partition("=") for variable in env)
    return {name: value.encode() for name, _, value in pairs}


def _make_lookup(kind: str, values: Mapping[str, bytes], default: bytes | None = None) -> Lookup:
    by_name = {name.encode(): value for name, value in values.items()}

    def lookup(name: bytes) -> bytes:
        value = by_name.get(name, default)
        if value is None:
            raise CallError(f"{kind} target {excerpt(name)} not found")
        return value

    return lookup
