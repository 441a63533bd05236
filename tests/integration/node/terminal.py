"""A pseudo-terminal for tests of `docker -t`, which requires a real TTY."""

from __future__ import annotations

import fcntl
import os
import pty
import select
import struct
import subprocess
import termios
import time
from collections.abc import Sequence

from tests.support.waiting import TIMEOUT_SCALE


class Terminal:
    """A command on a pseudo-terminal. `output` holds the text that has not been consumed."""

    def __init__(self, command: Sequence[str], rows: int = 24, columns: int = 80) -> None:
        self._master, slave = pty.openpty()
        self.resize(rows, columns)
        self.process = subprocess.Popen(
            command, stdin=slave, stdout=slave, stderr=slave, start_new_session=True
        )
        os.close(slave)
        self.output = ""

    def resize(self, rows: int, columns: int) -> None:
        """Change the window; the command gets SIGWINCH as from a terminal emulator."""
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        process = getattr(self, "process", None)
        if process is not None:
            process.send_signal(28)

    def type(self, text: str) -> None:
        """Send text as keyboard input."""
        os.write(self._master, text.encode())

    def wait_for(self, text: str, timeout_s: float = 20.0) -> str:
        """Wait until the command prints `text`; consume and return the output before it."""
        deadline = time.monotonic() + timeout_s * TIMEOUT_SCALE
        while text not in self.output:
            ready, _, _ = select.select([self._master], [], [], max(0, deadline - time.monotonic()))
            if not ready:
                message = f"no {text!r} in {self.output!r}"
                raise AssertionError(message)
            try:
                self.output += os.read(self._master, 65536).decode(errors="replace")
            except OSError as error:
                message = f"ended without {text!r}: {self.output!r}"
                raise AssertionError(message) from error
        before, _, self.output = self.output.partition(text)
        return before

    def finish(self, timeout_s: float = 20.0) -> int:
        """Wait for the command to exit, and return its exit code."""
        try:
            return self.process.wait(timeout_s)
        finally:
            self.close()

    def close(self) -> None:
        """Kill the command if it still runs, and close the terminal."""
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        os.close(self._master)
