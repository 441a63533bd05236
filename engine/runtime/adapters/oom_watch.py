"""Receive the kernel's notifications that a cgroup has run out of memory.

Source:  the kernel's documentation of cgroup v1 (memory, "OOM Control") and v2 (`memory.events`).
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import structlog

from engine.logs.adapters.inotify import IN_MODIFY, IN_Q_OVERFLOW, Inotify
from engine.runtime.adapters.cgroup import count_oom_kills

log = structlog.get_logger(__name__)


class OomWatcher:
    """Watches memory cgroups, using one eventfd per cgroup (v1) or one inotify instance (v2)."""

    def __init__(self) -> None:
        self._inotify = Inotify(self._dispatch)
        self._checks: dict[int, Callable[[], None]] = {}

    @contextmanager
    def watch(self, cgroup: str, on_oom: Callable[[], None]) -> Iterator[None]:
        """Call `on_oom` whenever the cgroup at the given path runs out of memory."""
        with ExitStack() as stack:
            try:
                if Path(cgroup, "memory.oom_control").exists():
                    _watch_v1(Path(cgroup), on_oom, stack)
                else:
                    self._watch_v2(cgroup, on_oom, stack)
            except FileNotFoundError:
                pass  # the cgroup has no memory controller, or is gone
            except OSError as error:  # not fatal: an OOM kill is still reported at exit
                log.warning("container.oom_not_watched", cgroup=cgroup, reason=str(error))
            yield

    def _watch_v2(self, cgroup: str, on_oom: Callable[[], None], stack: ExitStack) -> None:
        watch = self._inotify.add_watch(Path(cgroup, "memory.events"), IN_MODIFY)
        known_kills = count_oom_kills(cgroup)

        def check() -> None:
            nonlocal known_kills
            if (kills := count_oom_kills(cgroup)) > known_kills:
                known_kills = kills
                on_oom()

        self._checks[watch] = check
        stack.callback(self._inotify.remove_watch, watch)
        stack.callback(self._checks.pop, watch, None)
        stack.callback(check)  # a final check, since the notification may arrive after the exit

    def _dispatch(self, events: list[tuple[int, int]]) -> None:
        has_overflowed = any(mask & IN_Q_OVERFLOW for _, mask in events)
        for watch in set(self._checks) if has_overflowed else {watch for watch, _ in events}:
            if check := self._checks.get(watch):
                check()


def _watch_v1(cgroup: Path, on_oom: Callable[[], None], stack: ExitStack) -> None:
    """Register an eventfd. It also fires when a cgroup stalls with the OOM killer disabled."""
    eventfd = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
    stack.callback(os.close, eventfd)
    with (cgroup / "memory.oom_control").open("rb") as control:
        (cgroup / "cgroup.event_control").write_text(f"{eventfd} {control.fileno()}")

    def read() -> None:
        with suppress(BlockingIOError):
            os.eventfd_read(eventfd)
            if cgroup.exists():  # the eventfd also fires when the cgroup is removed
                on_oom()

    loop = asyncio.get_running_loop()
    loop.add_reader(eventfd, read)
    stack.callback(loop.remove_reader, eventfd)
    stack.callback(read)
