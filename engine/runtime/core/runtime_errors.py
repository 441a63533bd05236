"""Translate errors of the OCI runtime into messages and exit codes for clients."""

from __future__ import annotations

import msgspec

from skep.api.errors import InvalidArgument

_NOT_FOUND = ("executable file not found", "no such file or directory")
_NOT_EXECUTABLE = ("permission denied", "is a directory")
_NO_MESSAGE = "the runtime failed without an error message"
# A lack of memory or of processes is not listed: the container's own limits cause these too.
_HOST_FAULTS = ("no space left on device", "too many open files in system", _NO_MESSAGE)


class RuntimeFailed(InvalidArgument):
    """The OCI runtime failed to create or start a process.

    `exit_code` follows Docker: 126 if the command cannot be executed, 127 if it does not exist, and
    128 otherwise.
    """

    def __init__(self, message: str, exit_code: int = 128) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class _LogLine(msgspec.Struct):
    level: str = ""
    msg: str = ""


def parse_last_error(log: bytes, stderr: str) -> str:
    """Return the runtime's error message: the last error of its JSON log, or else its output."""
    for line in reversed(log.splitlines()):
        try:
            entry = msgspec.json.decode(line, type=_LogLine)
        except msgspec.MsgspecError:
            continue
        if entry.level in {"error", "fatal"} and entry.msg:
            return entry.msg
    return stderr.strip().removeprefix("time=") or _NO_MESSAGE


def exit_code_for_error(message: str) -> int:
    """Return 127 if the command does not exist, 126 if it is not executable, otherwise 128."""
    lowered = message.lower()
    if any(text in lowered for text in _NOT_FOUND):
        return 127
    if any(text in lowered for text in _NOT_EXECUTABLE):
        return 126
    return 128


def find_host_fault(error: RuntimeFailed) -> str:
    """Return the host's fault that has failed an exec; "" if the cause may be in the container."""
    if error.exit_code == 128:  # the runtime or the monitor itself is missing
        return error.message
    return next((text for text in _HOST_FAULTS if text in error.message.lower()), "")


def format_create_error(message: str, runtime: str) -> str:
    """Return the message for clients when a container could not be created."""
    prefix = f"{runtime} create failed: "
    return (
        "failed to create task for container: failed to create shim task: "
        f"OCI runtime create failed: {prefix}{message.removeprefix(prefix)}: unknown"
    )


def format_exec_error(message: str, runtime: str) -> str:
    """Return the message for clients when a process could not be executed in a container."""
    message = message.removeprefix("exec failed: ").removeprefix(f"{runtime} exec failed: ")
    return f"OCI runtime exec failed: exec failed: {message}: unknown"
