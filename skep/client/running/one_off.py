"""Run a one-off task: create it, attach to its container, start it, and remove it."""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future, wait
from contextlib import ExitStack, suppress
from http import HTTPStatus

import msgspec

from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.cluster.runs import LEASE_S, UNKNOWN_OUTCOME, OneOffRequest, RunTask
from skep.api.types.tasks import TaskState
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.stream import DaemonStream
from skep.client.output.terminal import print_error, print_warning
from skep.client.running import streams
from skep.client.running.polling import (
    REQUEST_TIMEOUT_S,
    PlacementWatch,
    poll,
    report_exit_code,
    retry,
)

_RENEWAL_S = LEASE_S / 10
_STARTUP_GRACE_S = 5.0
_EXIT_POLL_S = 0.1
_RETRYABLE_STATUSES = (HTTPStatus.NOT_FOUND, HTTPStatus.SERVICE_UNAVAILABLE)
# How long to wait for a task's exit status after its output has ended.
_EXIT_STATUS_TIMEOUT_S = 30.0


def run_one_off(api: ApiClient, service: str, request: OneOffRequest) -> int:
    """Run a command in a one-off task, and return its exit code. Errors: SkepError."""
    with ExitStack() as stack:
        stack.enter_context(streams.exit_on_signals())
        task = api.post(api_path("services", service, "one-off"), RunTask, body=request)
        session = _Session(api, task, request)
        stack.callback(session.remove)
        threading.Thread(target=session.keep_renewing, daemon=True).start()
        return session.run()


class _WaitResponse(msgspec.Struct):
    StatusCode: int


class _Session:
    """Manages a one-off task from creation to removal."""

    def __init__(self, api: ApiClient, task: RunTask, request: OneOffRequest) -> None:
        self._api = api
        self._task = task
        self._request = request
        self._stream: DaemonStream | None = None
        self._done = threading.Event()
        self._is_interrupted = False
        self._exit: Future[int] = Future()

    def run(self) -> int:
        self._task = self._wait_until_ready()
        if self._task.State > TaskState.RUNNING:
            return report_exit_code(self._task)
        try:
            self._copy_streams()
            return self._wait_for_exit_code()
        except Unavailable as error:
            with suppress(SkepError):
                if (task := self._renew()).Err and task.ExitCode is None:
                    return report_exit_code(task)
            if self._stream is None:
                raise
            raise Unavailable(f"{error.message}: {UNKNOWN_OUTCOME}") from error

    def keep_renewing(self) -> None:
        """Renew the lease periodically. If the task is lost, close its stream to unblock reads."""
        while not self._done.wait(_RENEWAL_S):
            try:
                task = self._renew()
                is_lost = task.State > TaskState.RUNNING and task.ExitCode is None
            except SkepError as error:
                is_lost = _has_status(error, HTTPStatus.NOT_FOUND)
            if is_lost and self._stream is not None:
                self._stream.close()

    def remove(self) -> None:
        self._done.set()
        try:
            self._post_to_task("remove")
        except SkepError as error:
            if not _has_status(error, HTTPStatus.NOT_FOUND):
                print_warning(f"the managers will remove {self._task.Name}: {error.message}")

    def _wait_until_ready(self) -> RunTask:
        watch, notify_at_s = PlacementWatch(), time.monotonic() + _STARTUP_GRACE_S
        for task in poll(self._renew):
            if task.State >= TaskState.READY:
                break
            if problem := watch.find_problem(task):
                raise Conflict(f"the task cannot start: {problem}")
            if task.State is TaskState.PREPARING and time.monotonic() > notify_at_s:
                print_error(f"Waiting for node {task.Node} to prepare the image and the volumes")
                notify_at_s = float("inf")
        return task

    def _copy_streams(self) -> None:
        request = self._request
        query = {"stream": 1, "stdout": 1, "stderr": 1, "stdin": int(request.OpenStdin)}
        with ExitStack() as stack:
            stream = self._attach(stack, query | {"detachKeys": streams.DETACH_KEYS})
            self._watch_exit()
            retry(lambda: self._post_to_task("start"))
            self._stream = stream
            stack.enter_context(streams.handle_signal("SIGINT", self._interrupt))
            if request.Tty:
                stack.enter_context(streams.raw_terminal())
                size = request.ConsoleSize or ()
                stack.enter_context(streams.follow_terminal_size(size, self._resize))
            if request.OpenStdin:
                streams.spawn(lambda: streams.copy_input(stream))
            streams.copy_output(stream.recv, is_raw=request.Tty)

    def _attach(self, stack: ExitStack, query: dict[str, int | str]) -> DaemonStream:
        """Attach to the container, retrying briefly in case a follower lags behind the leader."""
        path = api_path("containers", self._task.ContainerID, "attach")
        deadline_s = time.monotonic() + _STARTUP_GRACE_S
        while True:
            try:
                return stack.enter_context(self._api.hijack("POST", path, query=query))
            except ErrorResponse as error:
                if error.http_status not in _RETRYABLE_STATUSES or time.monotonic() > deadline_s:
                    raise
            time.sleep(0.1)

    def _watch_exit(self) -> None:
        """Wait for the container's exit on a second connection, along the same route as the output.

        A truncated raw stream can look complete, whereas a truncated HTTP response is detectable.
        """
        path, stack = api_path("containers", self._task.ContainerID, "wait"), ExitStack()
        request = self._api.open("POST", path, query={"condition": "next-exit"}, timeout_s=None)
        response = stack.enter_context(request)

        def read() -> None:
            try:
                with stack:
                    body = response.read()
                self._exit.set_result(msgspec.json.decode(body, type=_WaitResponse).StatusCode)
            except (SkepError, msgspec.DecodeError):
                self._exit.set_exception(self._connection_lost_error())

        streams.spawn(read)

    def _wait_for_exit_code(self) -> int:
        """Return the exit code once the output has ended. Errors: Unavailable if truncated."""
        deadline_s = time.monotonic() + _EXIT_STATUS_TIMEOUT_S
        while time.monotonic() < deadline_s:
            code = self._exit.result() if wait([self._exit], _EXIT_POLL_S).done else None
            try:  # only the managers know whether the command could start, and who stopped it
                task = self._renew()
            except SkepError:
                if code is None:
                    continue
                return code
            has_ended = task.State > TaskState.RUNNING
            if has_ended and (code is not None or task.ExitCode is None):
                return report_exit_code(task)
            if code is not None:
                time.sleep(_EXIT_POLL_S)
        raise self._connection_lost_error()

    def _connection_lost_error(self) -> Unavailable:
        return Unavailable(f"lost the connection to {self._task.Name} on node {self._task.Node}")

    def _interrupt(self, _number: int) -> None:
        """Forward the first Ctrl-C to the command. A second one exits and removes the task."""
        if self._is_interrupted:
            raise KeyboardInterrupt
        self._is_interrupted = True
        streams.spawn(lambda: self._post_to_container("kill", {"signal": "INT"}))

    def _resize(self, rows: int, columns: int) -> None:
        self._post_to_container("resize", {"h": rows, "w": columns})

    def _post_to_container(self, verb: str, query: dict[str, object]) -> None:
        """Send a request to the container, retrying while it is still starting."""
        path = api_path("containers", self._task.ContainerID, verb)
        for _ in range(50):
            try:
                self._api.call("POST", path, query=query, timeout_s=REQUEST_TIMEOUT_S)
            except SkepError as error:
                if not _has_status(error, HTTPStatus.FORBIDDEN) and not self._done.wait(0.2):
                    continue
            return

    def _renew(self) -> RunTask:
        path = api_path("tasks", self._task.ID, "renew")
        return self._api.post(path, RunTask, timeout_s=REQUEST_TIMEOUT_S)

    def _post_to_task(self, verb: str) -> None:
        self._api.call("POST", api_path("tasks", self._task.ID, verb), timeout_s=REQUEST_TIMEOUT_S)


def _has_status(error: SkepError, status: HTTPStatus) -> bool:
    return isinstance(error, ErrorResponse) and error.http_status == status
