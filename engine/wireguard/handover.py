"""Finish the peers' key rotations if the daemon ends in the middle of one.

A peer switches to its next key only while this daemon has a session, but the daemon may end before
it has seen the handshake. The peer would then be cut off until the daemon returns. So during a
rotation a shell waits for the daemon's end, and then does that one step in its place.
"""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from engine.wireguard.core.wg_format import KEEPALIVE_S
from engine.wireguard.tools import SYSTEM_PATH, find_wg

# Each line of input has all next keys, as words KEY:ALLOWED_IPS. The shell polls for about 10 s,
# which covers WireGuard's retry of a lost handshake.
_SCRIPT: Final = f"""
while read -r line; do pending=$line; done
polls=0
while [ -n "$pending" ] && [ $((polls += 1)) -le 200 ]; do
    handshakes=$("$0" show "$1" latest-handshakes) || exit
    waiting=
    for entry in $pending; do
        case $handshakes in
        *"${{entry%:*}}\t"[1-9]*)
            "$0" set "$1" peer "${{entry%:*}}" allowed-ips "${{entry#*:}}" \\
                persistent-keepalive {KEEPALIVE_S} ;;
        *) waiting="$waiting $entry" ;;
        esac
    done
    pending=$waiting
    sleep 0.05
done
"""


class KeyHandover:
    """Keeps the shell informed. It runs only while a peer has a next key."""

    def __init__(self, interface: str) -> None:
        self.next_keys: Mapping[str, frozenset[str]] = {}
        self._interface = interface
        self._shell: subprocess.Popen[bytes] | None = None

    def update(self, next_keys: Mapping[str, frozenset[str]]) -> None:
        """Set the addresses that each next key gets with its first handshake. It blocks.

        Errors:  OSError.
        """
        if not next_keys:
            self._stop()
        else:
            if self._shell is None or self._shell.poll() is not None:
                self._stop()
                self._shell = self._start()
            assert self._shell.stdin is not None
            words = (f"{key}:{','.join(sorted(ips))}" for key, ips in next_keys.items())
            self._shell.stdin.write(f"{' '.join(words)}\n".encode())
            self._shell.stdin.flush()
        self.next_keys = next_keys

    def release(self) -> None:
        """Let the shell take over now, because the daemon stops."""
        if self._shell is not None and self._shell.stdin is not None:
            with suppress(BrokenPipeError):
                self._shell.stdin.close()
            threading.Thread(target=self._shell.wait, daemon=True).start()
        self._shell, self.next_keys = None, {}

    def _start(self) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            ["/bin/sh", "-fc", _SCRIPT, find_wg(), self._interface],
            cwd="/",
            env={"PATH": SYSTEM_PATH},
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def _stop(self) -> None:
        shell, self._shell = self._shell, None
        if shell is not None:
            with suppress(BrokenPipeError), shell:
                shell.kill()
