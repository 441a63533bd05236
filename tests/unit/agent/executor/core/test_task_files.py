"""Secrets and configs become files of their task."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from agent.executor.core.task_files import MissingDependency, TaskFile, build_task_files
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.templates.errors import TemplateError
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.configs import ConfigReference, RuntimeTarget
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import TaskSpec
from tests.unit.agent.executor.core.samples import NODE, TASK

SECRETS = {"s": AssignedSecret(ID="s", Name="password", Data=b"hunter2")}
CONFIGS = {"c": AssignedConfig(ID="c", Name="conf", Data=b"port = 80")}


def task(
    secrets: tuple[SecretReference, ...] = (),
    configs: tuple[ConfigReference, ...] = (),
    env: tuple[str, ...] = (),
) -> AssignedTask:
    """Return a task with these secrets, configs and variables."""
    spec = ContainerSpec(Secrets=[*secrets], Configs=[*configs], Env=[*env])
    return replace(TASK, Spec=TaskSpec(ContainerSpec=spec))


def secret(name: str = "password", **target: str | int) -> SecretReference:
    """Return a reference to the secret."""
    file = FileTarget(Name=name, **target)  # type: ignore[arg-type] # the tests pass valid fields
    return SecretReference(File=file, SecretID="s", SecretName="password")


def test_secret_path_is_in_run_secrets_unless_absolute() -> None:
    files = build_task_files(task((secret(), secret("/etc/pw"))), NODE, SECRETS, {})

    assert [file.target for file in files] == ["/run/secrets/password", "/etc/pw"]


@pytest.mark.parametrize(("level", "mode"), [("0.2.0", 0o444), ("0.3.0", 0)])
def test_mode_zero_follows_the_compatibility_level(level: str, mode: int) -> None:
    assigned = task((secret(Mode=0), secret("own", Mode=0o400)))

    files = build_task_files(assigned, NODE, SECRETS, {}, CompatibilityLevel(level))

    assert [file.mode for file in files] == [mode, 0o400]


def test_owner_and_mode_are_those_of_the_reference() -> None:
    files = build_task_files(task((secret(UID="33", GID="34", Mode=0o440),)), NODE, SECRETS, {})

    assert files == [TaskFile("/run/secrets/password", 33, 34, 0o440, b"hunter2")]


def test_a_config_is_under_the_root() -> None:
    reference = ConfigReference(File=FileTarget(Name="conf"), ConfigID="c", ConfigName="conf")

    assert [
        file.target for file in build_task_files(task(configs=(reference,)), NODE, {}, CONFIGS)
    ] == ["/conf"]


def test_runtime_config_creates_no_file() -> None:
    reference = ConfigReference(Runtime=RuntimeTarget(), ConfigID="c", ConfigName="conf")

    assert build_task_files(task(configs=(reference,)), NODE, {}, CONFIGS) == []


def test_missing_secret_is_named() -> None:
    with pytest.raises(MissingDependency, match="secret password not found"):
        build_task_files(task((secret(),)), NODE, {}, {})


def test_an_owner_must_be_a_number() -> None:
    with pytest.raises(InvalidArgument, match='"www"'):
        build_task_files(task((secret(UID="www"),)), NODE, SECRETS, {})


def test_templates_can_use_task_secrets_and_environment() -> None:
    text = b'{{.Service.Name}}:{{secret "password"}}:{{env "A"}}:{{env "B"}}'
    configs = {"c": AssignedConfig(ID="c", Name="x", Data=text, Templating=Driver("golang"))}
    reference = ConfigReference(File=FileTarget(Name="x"), ConfigID="c", ConfigName="x")

    files = build_task_files(task((secret(),), (reference,), ("A=1",)), NODE, SECRETS, configs)

    assert files[1].content == b"web:hunter2:1:"


def test_secret_may_test_a_missing_label_but_not_print_it() -> None:
    def expand(text: bytes) -> bytes:
        secrets = {
            id_: replace(s, Data=text, Templating=Driver("golang")) for id_, s in SECRETS.items()
        }
        return build_task_files(task((secret(),)), NODE, secrets, {})[0].content

    assert expand(b'{{or .Service.Labels.x "a"}}{{with .Service.Labels.x}}b{{end}}') == b"a"
    for text in (b"{{.Service.Labels.x}}", b'{{join ":" "a" .Service.Labels.x}}'):
        with pytest.raises(InvalidArgument, match="missing or empty"):
            expand(text)


def test_template_with_unknown_secret_is_refused() -> None:
    configs = {
        "c": AssignedConfig(
            ID="c", Name="x", Data=b'{{secret "other"}}', Templating=Driver("golang")
        )
    }
    reference = ConfigReference(File=FileTarget(Name="x"), ConfigID="c", ConfigName="x")

    with pytest.raises(TemplateError, match="secret target other not found"):
        build_task_files(task(configs=(reference,)), NODE, {}, configs)


def test_repr_hides_secret_data() -> None:
    """A log line or a traceback shows reprs."""
    (file,) = build_task_files(task((secret(),)), NODE, SECRETS, {})

    assert "hunter2" not in repr(file) + repr(SECRETS)


@pytest.mark.parametrize(
    ("action", "reason"),
    [
        ("{{hunter2}}", "not a valid template"),
        ("{{.hunter2}}", "not a valid template"),
        ('{{template "hunter2"}}', "not a valid template"),
        ('{{secret "hunter2"}}', "secret target not found"),
        ('{{slice "hunter2" 99}}', "index out of range"),
    ],
)
def test_error_of_a_templated_secret_quotes_nothing(action: str, reason: str) -> None:
    secrets = {"s": replace(SECRETS["s"], Data=action.encode(), Templating=Driver("golang"))}

    with pytest.raises(TemplateError, match=f"^secret password: .*:1: .*{reason}") as raised:
        build_task_files(task((secret(),)), NODE, secrets, {})

    assert "hunter2" not in raised.value.message


def test_error_of_a_config_does_not_quote_a_target_that_came_from_a_secret() -> None:
    text = b'{{config (secret "password")}}'
    configs = {"c": AssignedConfig(ID="c", Name="x", Data=text, Templating=Driver("golang"))}
    reference = ConfigReference(File=FileTarget(Name="x"), ConfigID="c", ConfigName="x")

    with pytest.raises(TemplateError, match="config target not found"):
        build_task_files(task((secret(),), (reference,)), NODE, SECRETS, configs)
