"""Run `skep daemon` on a host, and kill it at a step that the test chooses.

A step is what changes something outside of the daemon: messages to the kernel about links, rules,
commits of records, namespaces that are kept or let go, files that come and go, programs that are
started, and questions to a manager. The daemon dies before it takes the step.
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
    """A host whose daemon is killed at the n-th step from when it `crash_at_step`."""

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line, as it is in the host."""
        program, flag, _, *words = super().daemon
        self._steps_left.parent.mkdir(parents=True, exist_ok=True)
        self._steps_left.write_bytes(_COUNT.pack(0))
        return [
            "env",
            f"{_COUNTER_VARIABLE}={self._steps_left}",
            program,
            flag,
            "tests.integration.cluster.crashing_daemon",
            *words,
        ]

    def crash_at_step(self, step: int) -> None:
        """Let it die at this of the steps to come; 0 for at none."""
        with self._steps_left.open("r+b") as file:
            file.write(_COUNT.pack(step))

    def has_crashed(self) -> bool:
        """Tell whether it took all its steps, and is gone then; it lives on if it did not."""
        (left,) = _COUNT.unpack(self._steps_left.read_bytes())
        if left:
            self.crash_at_step(0)
            return False
        assert self.process is not None
        self.process.wait(10)
        return True

    @property
    def _steps_left(self) -> Path:
        return self.root / "steps-left"


def _install_hooks(path: str) -> None:
    with Path(path).open("r+b") as file:
        left = mmap.mmap(file.fileno(), _COUNT.size)
    lock = threading.Lock()

    def take(*_: object) -> None:
        with lock:
            (count,) = _COUNT.unpack(left[: _COUNT.size])
            if count:
                left[: _COUNT.size] = _COUNT.pack(count - 1)
            if count == 1:
                os.kill(os.getpid(), signal.SIGKILL)

    _count_calls(take)
    sys.addaudithook(lambda event, _: take() if event in _AUDIT_EVENTS else None)


def _count_calls(take: Callable[..., None]) -> None:
    from sqlalchemy import Engine, event  # noqa: PLC0415  (after the tests' own imports)

    from agent.overlay.sync import OverlaySync  # noqa: PLC0415
    from engine.adapters.network import netns  # noqa: PLC0415
    from engine.adapters.network.netlink_socket import NetlinkSocket  # noqa: PLC0415
    from engine.adapters.network.nftables import NftContext  # noqa: PLC0415

    event.listen(Engine, "commit", take)
    for owner, name in (
        (NetlinkSocket, "send"), (NftContext, "run"),
        (netns, "mount"), (netns, "detach"),
    ):  # fmt: skip
        setattr(owner, name, _with_step(getattr(owner, name), take))
    attach = OverlaySync.attach

    async def counted_attach(*arguments: Any) -> Any:
        take()
        place = await attach(*arguments)
        take()
        return place

    setattr(OverlaySync, "attach", counted_attach)  # noqa: B010  (mypy knows it as a method)


def _with_step(call: Callable[..., Any], take: Callable[..., None]) -> Callable[..., Any]:
    def counted(*arguments: Any, **named: Any) -> Any:
        take()
        return call(*arguments, **named)

    return counted


if __name__ == "__main__":
    from agent.cli.main import main

    _install_hooks(os.environ[_COUNTER_VARIABLE])
    sys.exit(main())
