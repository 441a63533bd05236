"""Run the commands that supply secret data. They run only for a plan or a deploy."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Mapping
from threading import Thread
from typing import Final

from msgspec.structs import replace

from skep.api.types.deploys.stacks import StackSpec
from skep.client.compose.core.env_secrets import SecretCommand
from skep.client.compose.core.report import ComposeError
from skep.client.compose.files import MAX_FILE_BYTES

TIMEOUT_S: Final = 300.0
"""Generous, because a password manager may prompt the user."""


def run_secret_commands(
    stack: StackSpec,
    commands: Mapping[str, SecretCommand],
    announce: Callable[[str], None],
    timeout_s: float = TIMEOUT_S,
) -> StackSpec:
    """Return the stack with each command's output as secret data. Errors: ComposeError."""
    secrets = [
        replace(secret, Data=_run(secret.Name, commands[secret.Name], announce, timeout_s))
        if secret.Name in commands
        else secret
        for secret in stack.Secrets
    ]
    return replace(stack, Secrets=secrets)


def _run(
    secret: str, command: SecretCommand, announce: Callable[[str], None], timeout_s: float
) -> bytes:
    """Return a command's output. Messages omit its arguments, which may hold a token."""
    program, location = command.arguments[0], command.location
    announce(f"Running {program} for secret {secret} ({location.file}:{location.line}).")
    try:
        output, code = _capture(command, timeout_s)
    except subprocess.TimeoutExpired:
        problem = f"has not ended within {timeout_s:g} seconds"
    except (OSError, ValueError) as error:
        problem = f"cannot be run: {getattr(error, 'strerror', None) or error}"
    else:
        if len(output) > MAX_FILE_BYTES:
            problem = f"has printed more than {MAX_FILE_BYTES >> 20} MiB"
        elif code:
            problem = f"has exited with {code}" if code > 0 else f"has died of signal {-code}"
        elif not output.strip():
            problem = "has printed nothing"
        else:
            return output
    raise ComposeError(location.describe(f"{program} {problem}, so nothing is deployed"))


def _capture(command: SecretCommand, timeout_s: float) -> tuple[bytes, int]:
    """Return the output and the exit code. The command inherits the terminal for prompts."""
    variables = os.environ | dict(command.variables)
    process = subprocess.Popen(
        command.arguments, cwd=command.directory, env=variables, stdout=subprocess.PIPE
    )
    outputs: list[bytes] = []

    def read() -> None:
        assert process.stdout is not None
        with process.stdout as pipe:
            outputs.append(pipe.read(MAX_FILE_BYTES + 1))

    # Read in a thread: pipes have no timeout on Windows, and a child may keep the pipe open.
    reader = Thread(target=read, daemon=True)
    reader.start()
    try:
        reader.join(timeout_s)
        if not outputs:
            raise subprocess.TimeoutExpired(command.arguments[0], timeout_s)
        if len(outputs[0]) > MAX_FILE_BYTES:
            process.kill()
        return outputs[0], process.wait(timeout_s)
    finally:
        process.kill()
        process.wait()
