"""Machines whose disk can fail, whose clock can jump, and whose power can fail."""

import os
import signal
import threading
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.chaos.disks import Disk
from tests.integration.application.machines import Machine

FAKETIME = Path(__file__).parents[2] / "build/clients/faketime/env/lib/libfaketime.so"
_REFILL_INTERVAL_S = 0.5


@dataclass
class FaultyMachine(Machine):
    """A machine with its data root on its own disk, and its daemon's wall clock in a file."""

    def __post_init__(self):
        super().__post_init__()
        self.disk = Disk(self.root / "disk.img", self.root / "data")
        self.set_clock(0)

    @property
    def daemon(self):
        settings = {
            "LD_PRELOAD": FAKETIME,
            "FAKETIME_TIMESTAMP_FILE": self.root / "clock",
            "FAKETIME_CACHE_DURATION": 1,
            "FAKETIME_DONT_FAKE_MONOTONIC": 1,
            # Otherwise timed waits return at once, and threads that wait for Python's lock spin.
            "FAKETIME_FORCE_MONOTONIC_FIX": 0,
            "FAKETIME_DISABLE_SHM": 1,
            "NO_FAKE_STAT": 1,
        }
        return ["env", *(f"{name}={value}" for name, value in settings.items()), *super().daemon]

    def set_clock(self, offset_s):
        """Set the wall clock of the daemon and the manager, relative to the true time."""
        (self.root / "clock.new").write_text(f"{offset_s:+d}\n")
        (self.root / "clock.new").replace(self.root / "clock")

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
