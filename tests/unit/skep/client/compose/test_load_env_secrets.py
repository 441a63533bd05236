"""Secrets in `env_file`, secrets from commands, and the values that a plan hides."""

from __future__ import annotations

import pytest

from skep.client.compose.core.report import ComposeError
from skep.client.compose.secret_commands import run_secret_commands
from tests.unit.skep.client.compose.conftest import (
    get_container,
    get_service,
    stack_file,
)

LABEL = "skep.secrets.env-file"
CONTAINER = "TaskTemplate.ContainerSpec"


def with_command(command: str) -> str:
    return stack_file("env_file: {secret: app}") + f"secrets:\n  app:\n    command: {command}\n"


def test_secrets_of_env_file_are_mounted_and_named_in_the_label(folder):
    folder.write("app.env", "A=1")
    folder.write("plain.env", "B=2")
    keys = "env_file: [{secret: app}, {secret: vault}, plain.env]\n    "
    keys += "secrets: [{source: vault, target: /etc/env}]"

    loaded = folder.load(
        stack_file(keys) + "secrets: {app: {file: app.env}, vault: {external: true}}"
    )

    container = get_container(loaded)
    assert get_service(loaded).Labels[LABEL] == "app,/etc/env"
    assert [reference.SecretName for reference in container.Secrets] == ["shop_app", "vault"]
    assert (container.Env, loaded.spec.ExternalSecrets) == (["B=2"], ["vault"])


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("env_file: {secret: ap}", "ap is not defined under the top-level key secrets"),
        ("env_file: [app.env, {secret: app}]", "a secret cannot override a plain file"),
        ("env_file: {secret: app, path: app.env}", "unknown key"),
    ],
)
def test_invalid_secret_of_env_file_is_refused(folder, keys, message):
    folder.write("app.env", "A=1")

    assert message in folder.load_error(stack_file(keys) + "secrets: {app: {file: app.env}}")


def test_command_runs_in_the_project_and_not_while_the_files_are_read(folder, capsys):
    loaded = folder.load(with_command("sh -c 'touch ran; echo A=1' hunter2"))
    assert not (folder.path / "ran").exists()

    stack = run_secret_commands(loaded.spec, loaded.commands, print)

    assert ([s.Data for s in stack.Secrets], (folder.path / "ran").exists()) == ([b"A=1\n"], True)
    assert capsys.readouterr().out == "Running sh for secret shop_app (compose.yaml:7).\n"


def test_command_of_an_inactive_profile_does_not_run(folder):
    text = with_command("'false'").replace("env_file", "profiles: [x]\n    env_file")

    assert folder.load(text.replace("services:", "services:\n  b: {image: b}")).commands == {}


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        ("sh -c 'echo A=hunter2; exit 3'", "sh has exited with 3"),
        ("echo", "echo has printed nothing"),
        ("./missing hunter2", "./missing cannot be run: No such file or directory"),
        ("'yes hunter2'", "yes has printed more than 2 MiB"),
    ],
)
def test_failed_command_stops_the_deploy(folder, command, problem):
    loaded = folder.load(with_command(command))

    with pytest.raises(ComposeError) as raised:
        run_secret_commands(loaded.spec, loaded.commands, print)

    place = "compose.yaml:7: secrets.app.command"
    assert raised.value.message == f"{place}: {problem}, so nothing is deployed"


def test_command_that_hangs_is_killed(folder):
    loaded = folder.load(with_command("sleep 1000"))

    with pytest.raises(ComposeError, match="sleep has not ended within"):
        run_secret_commands(loaded.spec, loaded.commands, print, timeout_s=0.01)


def test_pipe_without_a_shell_is_refused(folder):
    assert "no shell runs this command" in folder.load_error(with_command("sops -d a | tr a b"))


def test_command_beside_a_file_is_refused(folder):
    folder.write("app.env", "A=1")

    assert "cannot be combined" in folder.load_error(with_command("x\n    file: app.env"))
