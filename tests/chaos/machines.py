"""Machines whose disk can fill up, whose clock can jump, and whose power can fail."""

import threading
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.integration.application.machines import Machine
from tests.integration.cluster.lan import run

FAKETIME = Path(__file__).parents[2] / "build/clients/faketime/env/lib/libfaketime.so"
_DISK_MIB = 32 * 1024
_REFILL_INTERVAL_S = 0.5


@dataclass
class FaultyMachine(Machine):
    """A machine with its data root in memory, and its daemon's wall clock in a file."""

    def __post_init__(self):
        super().__post_init__()
        self.limit_disk(_DISK_MIB)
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
        """Keep the disk full, although files may be deleted meanwhile.

        The disk shrinks first, so that filling it takes little memory.
        """
        used_mib = int(run("df", "-m", "--output=used", str(self.root / "data")).split()[-1])
        self._resize_disk(used_mib + 32)
        self.fill_disk()
        stop = threading.Event()

        def refill():
            while not stop.wait(_REFILL_INTERVAL_S):
                self.fill_disk()

        thread = threading.Thread(target=refill)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
            self._resize_disk(_DISK_MIB)
            self.free_disk()

    def power_off(self):
        """Unplug the machine first, so that no peer gets a reset; and lose the kernel's state."""
        self.network.unplug(self.number)
        super().power_off()
        self.network.replace_host(self.number)

    def power_on(self):
        self.network.plug(self.number)
        self.start()

    def _resize_disk(self, size_mib):
        run("mount", "-o", f"remount,size={size_mib}m", str(self.root / "data"))
