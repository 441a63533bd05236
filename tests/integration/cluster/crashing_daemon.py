"""Run `skep daemon` on a host, and kill it at a step that the test chooses.

A step is any side effect outside the daemon: a netlink message, an nftables change, a database
commit, mounting or unmounting a namespace, creating or removing a file, spawning a process, or a
request to a manager. The daemon is killed just before the step.
"""

from __future__ import annotations

import mmap
import os
import signal
import struct
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.integration.cluster.host import Host

_COUNTER_VARIABLE = "SKEP_TEST_STEPS_LEFT"
_COUNT = struct.Struct("=i")
_AUDIT_EVENTS = {
    "os.rename", "os.remove", "os.mkdir", "os.rmdir", "os.link", "os.symlink",
    "os.fork", "os.posix_spawn", "subprocess.Popen",
}  # fmt: skip


@dataclass
class CrashingHost(Host):
    """A host whose daemon is killed at the step set by `crash_at_step`."""

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line inside the host."""
        program, flag, _, *args = super().daemon
        self._counter_file.parent.mkdir(parents=True, exist_ok=True)
        self._counter_file.write_bytes(_COUNT.pack(0))
        return [
            "env",
            f"{_COUNTER_VARIABLE}={self._counter_file}",
            program,
            flag,
            "tests.integration.cluster.crashing_daemon",
            *args,
        ]

    def crash_at_step(self, step: int) -> None:
        """Kill the daemon at this step, counted from now; 0 disables the crash."""
        with self._counter_file.open("r+b") as file:
            file.write(_COUNT.pack(step))

    def has_crashed(self) -> bool:
        """Return whether the daemon reached the step and exited; if not, disable the crash."""
        (steps_left,) = _COUNT.unpack(self._counter_file.read_bytes())
        if steps_left:
            self.crash_at_step(0)
            return False
        assert self.process is not None
        self.process.wait(10)
        return True

    @property
    def _counter_file(self) -> Path:
        return self.root / "steps-left"


def _install_hooks(path: str) -> None:
    with Path(path).open("r+b") as file:
        steps_left = mmap.mmap(file.fileno(), _COUNT.size)
    lock = threading.Lock()

    def count_step(*_: object) -> None:
        with lock:
            (count,) = _COUNT.unpack(steps_left[: _COUNT.size])
            if count:
                steps_left[: _COUNT.size] = _COUNT.pack(count - 1)
            if count == 1:
                os.kill(os.getpid(), signal.SIGKILL)

    _count_calls(count_step)
    sys.addaudithook(lambda event, _: count_step() if event in _AUDIT_EVENTS else None)


def _count_calls(count_step: Callable[..., None]) -> None:
    from agent.overlay.sync import OverlaySync  # noqa: PLC0415  (after the tests' own imports)
    from engine.adapters.database import DatabaseRecords  # noqa: PLC0415
    from engine.networks.adapters import netns  # noqa: PLC0415
    from engine.networks.adapters.netlink_socket import NetlinkSocket  # noqa: PLC0415
    from engine.networks.adapters.nft_context import NftContext  # noqa: PLC0415

    for owner, name in (
        (NetlinkSocket, "send"), (NftContext, "run"), (DatabaseRecords, "_commit"),
        (netns, "mount"), (netns, "detach"),
    ):  # fmt: skip
        setattr(owner, name, _with_step(getattr(owner, name), count_step))
    attach = OverlaySync.attach

    async def counted_attach(*arguments: Any) -> Any:
        count_step()
        attachment = await attach(*arguments)
        count_step()
        return attachment

    setattr(OverlaySync, "attach", counted_attach)  # noqa: B010  (mypy knows it as a method)


def _with_step(call: Callable[..., Any], count_step: Callable[..., None]) -> Callable[..., Any]:
    def wrapper(*arguments: Any, **keywords: Any) -> Any:
        count_step()
        return call(*arguments, **keywords)

    return wrapper


if __name__ == "__main__":
    from skep.client.main import main

    _install_hooks(os.environ[_COUNTER_VARIABLE])
    sys.exit(main())
