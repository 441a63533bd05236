"""Run a command in a running container, and return its exit code."""

from __future__ import annotations

from contextlib import ExitStack, suppress

from skep.api.errors import SkepError, Unavailable
from skep.api.types.exec import (
    ExecCreateRequest,
    ExecCreateResponse,
    ExecInspectResponse,
    ExecStartRequest,
)
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.running import streams
from skep.client.running.polling import REQUEST_TIMEOUT_S
from skep.client.running.targets import Container


def run_exec(api: ApiClient, container: Container, request: ExecCreateRequest) -> int:
    """Copy the command's input and output until it ends. Errors: SkepError."""
    path = api_path("containers", container.Id, "exec")
    exec_id = api.post(path, ExecCreateResponse, body=request).Id

    def resize(rows: int, columns: int) -> None:
        path, query = api_path("exec", exec_id, "resize"), {"h": rows, "w": columns}
        with suppress(SkepError):  # the command has ended, or its stream reports the error
            api.call("POST", path, query=query, timeout_s=REQUEST_TIMEOUT_S)

    with ExitStack() as stack:
        stack.enter_context(streams.exit_on_signals())
        start = ExecStartRequest(Tty=request.Tty, ConsoleSize=request.ConsoleSize)
        stream = stack.enter_context(
            api.hijack("POST", api_path("exec", exec_id, "start"), body=start)
        )
        if request.Tty and request.AttachStdin:
            stack.enter_context(streams.raw_terminal())
        if isinstance(request.ConsoleSize, list):
            stack.enter_context(streams.follow_terminal_size(request.ConsoleSize, resize))
        if request.AttachStdin:
            streams.spawn(lambda: streams.copy_input(stream))
        streams.copy_output(stream.recv, is_raw=request.Tty)
    result = api.get(api_path("exec", exec_id, "json"), ExecInspectResponse)
    if result.Running or result.ExitCode is None:
        raise Unavailable(f"lost the connection to {container.name}; the command may still run")
    return result.ExitCode
