"""Test crash safety: a child process runs a change to files, and is killed at its n-th step.

A step is a call that changes the file system. The child dies before the call, with no cleanup.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator

_STEPS = ("replace", "rename", "open", "fsync", "mkdir", "rmdir", "unlink", "write", "fchmod")


def killed_at_every_stage(change: Callable[[], None]) -> Iterator[int]:
    """Run the change repeatedly, killed one step later each time; yield the step's number.

    Stops after the first run that completes. The caller checks the files that each run leaves.
    """
    for step in range(1, 200):
        if not _is_killed(change, step):
            return
        yield step
    raise AssertionError("the change takes too many steps")


def _is_killed(change: Callable[[], None], step: int) -> bool:
    child = os.fork()
    if child == 0:
        code = 1
        try:
            _arm(step)
            change()
            code = 0
        finally:
            os._exit(code)
    _, status = os.waitpid(child, 0)
    if os.WIFSIGNALED(status):
        return True
    assert os.waitstatus_to_exitcode(status) == 0, "the change failed by itself"
    return False


def _arm(step: int) -> None:
    """Patch `os` to kill this process just before its n-th step."""
    remaining = step

    def wrap(call: Callable[..., object]) -> Callable[..., object]:
        def wrapper(*arguments: object, **keywords: object) -> object:
            nonlocal remaining
            remaining -= 1
            if remaining == 0:
                os.kill(os.getpid(), 9)
            return call(*arguments, **keywords)

        return wrapper

    for name in _STEPS:
        setattr(os, name, wrap(getattr(os, name)))
