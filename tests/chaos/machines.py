"""Machines whose disk can fail, whose clock can jump, and whose power can fail."""

import os
import shlex
import signal
import threading
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import ClassVar

from engine.gateway.haproxy.process import find_binary
from tests.chaos.disks import Disk
from tests.integration.application.machines import Machine
from tests.support.faketime import build_faketime_command, build_shifted_command, write_offset

_REFILL_INTERVAL_S = 0.5


@dataclass
class FaultyMachine(Machine):
    """A machine with its data root on its own disk, and its daemon's wall clock in a file."""

    skipped_s: ClassVar[int] = 0  # the months for which all machines were off

    def __post_init__(self):
        super().__post_init__()
        self.disk = Disk(self.root / "disk.img", self.root / "data")
        self.set_clock(0)

    @property
    def daemon(self):
        path = f"PATH={self._wrap_haproxy()}:{os.environ['PATH']}"
        return [*build_faketime_command(self.root / "clock"), path, *super().daemon]

    def _wrap_haproxy(self):
        """Return a folder whose HAProxy has the machine's date, by which its counts are read."""
        script = self.root / "bin/haproxy"
        script.parent.mkdir(exist_ok=True)
        date = build_shifted_command(self.skipped_s) if self.skipped_s else []
        script.write_text(f'#!/bin/sh\nexec {shlex.join([*date, find_binary()])} "$@"\n')
        script.chmod(0o755)
        return script.parent

    def set_clock(self, offset_s):
        """Set the wall clock of the daemon and the manager, relative to the cluster's true time."""
        write_offset(self.root / "clock", self.skipped_s + offset_s)

    @contextmanager
    def full_disk(self):
        """Keep the disk full, although files may be deleted meanwhile."""
        self.disk.fill()
        stop = threading.Event()

        def refill():
            while not stop.wait(_REFILL_INTERVAL_S):
                self.disk.fill()

        thread = threading.Thread(target=refill)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
            self.disk.free()

    def cut_off(self):
        """Lose the link, halt the processes, and drop the unsynced writes.

        In this order, no peer gets a reset, and no process sees the disk fail. The processes are
        killed only afterwards, since the end of their mounts would sync the disk.
        """
        self.network.unplug(self.number)
        for pid in self.network.processes(self.number):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
        self.disk.fail()

    def power_off(self):
        """Lose the processes, the unsynced writes and the kernel's state."""
        self.cut_off()
        super().power_off()
        self.network.replace_host(self.number)
        self.disk.remount()
        # ext4 can leave zeros for unsynced appends. Redis then needs `redis-check-aof --fix`.
        for journal in self.root.glob("data/volumes/*/_data/appendonlydir/*.incr.aof"):
            os.truncate(journal, len(journal.read_bytes().partition(b"\0")[0]))

    def power_on(self):
        self.network.plug(self.number)
        self.start()
