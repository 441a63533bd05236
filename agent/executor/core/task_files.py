"""Convert a task's secrets and configs to files: path, owner, mode and content.

Source:  docker service create, `--secret` and `--config`: targets, owners and modes. Templates in
         their content can use `secret`, `config` and `env`, as well as the service placeholders.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from agent.executor.core.task_to_container import (
    TemplateNodeInfo,
    build_template_context,
    expand_container_spec,
)
from skep.api.behavior_changes.v0_3 import FILE_MODE_ZERO
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.container_templates import TEMPLATE_NAME
from skep.api.env_files import parse_env_secret
from skep.api.errors import InvalidArgument, NotFound
from skep.api.labels.secret_variables import (
    find_env_files,
    parse_variables,
    resolve_config_path,
    resolve_secret_path,
)
from skep.api.templates.errors import CallError, TemplateError, excerpt
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.swarm_functions import Lookup, build_payload_functions
from skep.api.templates.values import OPTIONAL, Record
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.secrets import FileTarget

_MODE_MASK = 0o7777


@dataclass(frozen=True, slots=True)
class TaskFile:
    """A file to mount at `target` in a task's container. The content is omitted from `repr`."""

    target: str
    uid: int
    gid: int
    mode: int
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class TaskFileMount:
    """A bind mount of the host file `source` at `target` in the container.

    If `link` is set, it is the host path of a symbolic link that is then mounted over `target`.
    """

    source: str
    target: str
    link: str = ""


@dataclass(frozen=True, slots=True, repr=False)
class _TemplateInputs:
    """The values that a task's templates can read. Secrets and configs are keyed by target."""

    context: Record
    secrets: Mapping[str, bytes]
    configs: Mapping[str, bytes]
    env: Mapping[bytes, bytes]


class MissingDependency(NotFound):
    """The assignment lacks a secret or config of the task."""

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} not found")


def build_task_files(
    task: AssignedTask,
    node: TemplateNodeInfo,
    secrets: Mapping[str, AssignedSecret],
    configs: Mapping[str, AssignedConfig],
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[TaskFile]:
    """Return a task's secret and config files, with their templates expanded.

    Errors:  MissingDependency, TemplateError, InvalidArgument for a non-numeric UID or GID.
    """
    spec = expand_container_spec(task, node)
    task_secrets: dict[str, bytes] = {}
    task_configs: dict[str, bytes] = {}
    # For each file: its owner and mode, its path, and the secret or config that it holds.
    unexpanded_files: list[tuple[FileTarget, str, AssignedSecret | AssignedConfig]] = []
    for secret_ref in spec.Secrets:
        secret = secrets.get(secret_ref.SecretID)
        if secret is None:
            raise MissingDependency("secret", secret_ref.SecretName or secret_ref.SecretID)
        if secret_ref.File is not None:
            task_secrets[secret_ref.File.Name] = secret.Data
            path = resolve_secret_path(secret_ref.File.Name or secret.Name)
            unexpanded_files.append((secret_ref.File, path, secret))
    for config_ref in spec.Configs:
        config = configs.get(config_ref.ConfigID)
        if config is None:
            raise MissingDependency("config", config_ref.ConfigName or config_ref.ConfigID)
        if config_ref.File is not None:
            task_configs[config_ref.File.Name] = config.Data
            path = resolve_config_path(config_ref.File.Name or config.Name)
            unexpanded_files.append((config_ref.File, path, config))
    context = build_template_context(task, node).to_record()
    inputs = _TemplateInputs(context, task_secrets, task_configs, _parse_env(spec.Env))
    fallback_mode = FileTarget().Mode if FILE_MODE_ZERO.is_disabled_at(level) else 0
    return [
        TaskFile(
            target=path,
            uid=_parse_id("UID", file_target.UID),
            gid=_parse_id("GID", file_target.GID),
            mode=(file_target.Mode or fallback_mode) & _MODE_MASK,
            content=_expand(content, inputs),
        )
        for file_target, path, content in unexpanded_files
    ]


def _expand(content: AssignedSecret | AssignedConfig, inputs: _TemplateInputs) -> bytes:
    """Return the data of a secret or config, expanded if it is a template."""
    data, templating = content.Data, content.Templating
    if templating is None or not templating.Name:
        return data
    if templating.Name != "golang":
        raise InvalidArgument(f'unknown template driver: "{templating.Name}"')
    is_secret = isinstance(content, AssignedSecret)
    public_text = b"" if is_secret else data
    functions = build_payload_functions(
        secret=_make_lookup("secret", inputs.secrets, public_text),
        config=_make_lookup("config", inputs.configs, public_text),
        env=lambda name: inputs.env.get(name, b""),
    )
    budget = Budget(is_stored=True)
    try:
        return render(
            TEMPLATE_NAME,
            data,
            inputs.context,
            functions,
            budget,
            is_secret=is_secret,
            missing=OPTIONAL if is_secret else None,
        )
    except TemplateError as error:
        if not is_secret:
            raise
        raise TemplateError(f"secret {content.Name}: {error.message}") from None


def _parse_id(kind: str, text: str) -> int:
    if not text:
        return 0
    if not text.isdecimal() or int(text) >= 1 << 32:
        raise InvalidArgument(f'the {kind} of a secret or config must be a number, not "{text}"')
    return int(text)


def _parse_env(env: list[str]) -> dict[bytes, bytes]:
    pairs = (variable.partition("=") for variable in env)
    return {name.encode(): value.encode() for name, _, value in pairs}


def _make_lookup(kind: str, values: Mapping[str, bytes], public_text: bytes) -> Lookup:
    """Return a template function that looks up a secret or config by its target.

    Its error message includes a missing target only if that name appears in `public_text`. A
    template can compute the name from a secret's value, so the message could otherwise leak it.
    """
    by_name = {name.encode(): value for name, value in values.items()}

    def lookup(name: bytes) -> bytes:
        if name not in by_name:
            target = f"target {excerpt(name)}" if name in public_text else "target"
            raise CallError(f"{kind} {target} not found")
        return by_name[name]

    return lookup


def find_env_file_targets(task: AssignedTask, files: Sequence[TaskFile]) -> dict[str, str]:
    """Map each env-file variable to the target path of its file. Errors: InvalidArgument.

    As with Compose's `env_file`, a later file overrides an earlier one, and the service's own
    variables override both.
    """
    contents = {file.target: file.content for file in files}
    targets: dict[str, str] = {}
    for source in find_env_files(task.Spec, task.ServiceLabels):
        try:
            targets |= dict.fromkeys(parse_env_secret(contents[source.path]), source.path)
        except InvalidArgument as error:
            raise InvalidArgument(
                f"{source.kind} {source.name} is not a valid env file: {error.message}"
            ) from None
    container = task.Spec.ContainerSpec
    explicit_names = (
        {variable.partition("=")[0] for variable in container.Env} if container else set()
    )
    explicit_names.update(parse_variables(task.ServiceLabels))
    return {name: target for name, target in targets.items() if name not in explicit_names}
