"""Find the WireGuard programs, and run `wg`. All functions block."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from typing import Final

from skep.api.errors import Internal, Unsupported

SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_TIMEOUT_S: Final = 10
_SEQUENCE: Final = 'while [ "$1" != -- ]; do "$0" $1 || exit; shift; done; shift; exec "$0" "$@"'


class WgFailed(Internal):
    """`wg` did not finish its command."""

    def __init__(self, command: str, reason: str) -> None:
        super().__init__(f"wg {command} failed: {reason}")


class WgTimedOut(WgFailed):
    """The interface does not answer."""


def find_program(name: str) -> str | None:
    """Return the path of a program, also if the daemon's PATH lacks the system's directories."""
    return shutil.which(name) or shutil.which(name, path=SYSTEM_PATH)


def find_wg() -> str:
    """Return the path of `wg`. Errors: Unsupported."""
    if program := find_program("wg"):
        return program
    raise Unsupported("WireGuard needs the program wg: install the package wireguard-tools")


def run_wg(*arguments: str, stdin: str = "", first: Sequence[Sequence[str]] = ()) -> str:
    """Run `wg` and return its output, which may contain the private key and must not be logged.

    stdin:   at most a key.
    first:   commands to run before, whose arguments have no spaces. One shell runs them all, so
             that the daemon's end cannot interrupt the sequence.
    Errors:  Unsupported if it is not installed; WgFailed.
    """
    command = [find_wg(), *arguments]
    if first:
        command = ["/bin/sh", "-fc", _SEQUENCE, command[0], *map(" ".join, first), "--", *arguments]
    # The input is in the pipe before `wg` starts. If the daemon ended in between, `wg` would read
    # an empty key, and take the interface's key away.
    reader, writer = os.pipe()
    with open(writer, "w", encoding="utf-8") as pipe:
        pipe.write(stdin)
    try:
        result = subprocess.run(
            command,
            stdin=reader,
            capture_output=True,
            text=True,
            env={},
            timeout=_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise WgTimedOut(arguments[0], f"no answer in {_TIMEOUT_S} s") from None
    except OSError as error:
        raise WgFailed(arguments[0], str(error)) from error
    finally:
        os.close(reader)
    if result.returncode:
        raise WgFailed(arguments[0], result.stderr.strip() or f"exit code {result.returncode}")
    return result.stdout
