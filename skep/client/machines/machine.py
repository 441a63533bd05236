"""A machine on which the client acts as root. `ssh.py` implements it, and the tests have a fake."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, Protocol, TypeVar

from msgspec import Struct

from skep.api.errors import SkepError
from skep.client.connection.api_client import ApiClient
from skep.client.interrupts import take_item
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.facts import Login

T = TypeVar("T")
R = TypeVar("R")

DEFAULT_TIMEOUT_S: Final = 120.0
_MAX_PARALLEL: Final = 16
_MAX_QUOTED_LINES: Final = 15


class ScriptResult(Struct, frozen=True):
    """The output of a script, without the output of banners and shell profiles."""

    stdout: str = ""
    stderr: str = ""
    exit_code: int = 0


class ScriptFailed(SkepError):
    """A script exited with an error. The message ends with the last lines of its output."""

    def __init__(self, destination: Destination, result: ScriptResult) -> None:
        lines = (result.stderr.strip() or result.stdout).strip().splitlines()[-_MAX_QUOTED_LINES:]
        reason = "\n  ".join(lines) or f"a command exited with {result.exit_code}"
        super().__init__(f"{destination}: {reason}")
        self.result = result


class Machine(Protocol):
    """Root's access to one machine. Threads may share it.

    Errors:  ScriptFailed; Unavailable after a time-out or a lost connection, when the script may
             still be running.
    """

    destination: Destination
    login: Login
    api: ApiClient
    """The daemon's socket, as root. Without a running daemon, requests raise Unavailable."""

    def run(
        self,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        timeout_s: float = DEFAULT_TIMEOUT_S,
        check: bool = True,
    ) -> ScriptResult:
        """Run a script with `sh -e` in the C locale, with the arguments as $1, $2 and so on.

        Neither the script nor its arguments appear in a command line or in sudo's log.
        """

    def read_file(self, path: str) -> bytes | None:
        """Return the content of a small file, or None if it does not exist."""

    def write_file(self, path: str, content: bytes, mode: int = 0o644) -> None:
        """Replace a file atomically and durably, and create its directory."""

    def upload(self, source: Path, path: str, mode: int = 0o644) -> None:
        """Like `write_file`, with the content of a local file of any size."""

    def download(self, path: str, target: Path) -> None:
        """Copy a file of any size from the machine."""


def run_in_parallel(function: Callable[[T], R], items: Iterable[T]) -> list[R | SkepError]:
    """Call a function for all items at once; return its result or its error for each, in order."""
    import queue  # noqa: PLC0415 - slow to import
    import threading  # noqa: PLC0415 - as above

    slots = threading.Semaphore(_MAX_PARALLEL)

    def call(item: T, outcome: queue.SimpleQueue[R | Exception]) -> None:
        with slots:
            try:
                outcome.put(function(item))
            except Exception as error:
                outcome.put(error)

    outcomes: list[queue.SimpleQueue[R | Exception]] = []
    for item in items:
        outcomes.append(queue.SimpleQueue())
        # Unlike the threads of an executor, these do not delay the exit after Ctrl-C.
        threading.Thread(target=call, args=(item, outcomes[-1]), daemon=True).start()
    results: list[R | SkepError] = []
    for result in [take_item(outcome) for outcome in outcomes]:
        if isinstance(result, Exception) and not isinstance(result, SkepError):
            raise result
        results.append(result)
    return results


def run_on_all(function: Callable[[T], R], items: Iterable[T]) -> list[R]:
    """Like `run_in_parallel`, but raise one SkepError with all errors after the last call."""
    results = run_in_parallel(function, items)
    if errors := [result for result in results if isinstance(result, SkepError)]:
        raise errors[0] if len(errors) == 1 else SkepError("\n".join(e.message for e in errors))
    return [result for result in results if not isinstance(result, SkepError)]
