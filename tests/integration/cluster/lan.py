"""A simulated LAN: one network namespace per host, joined by a bridge in another namespace.

Only the namespaces' names exist on the machine itself, and deleting them removes all links,
addresses and rules. Many LANs can therefore exist at the same time.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import ClassVar

from tests.integration.cluster.shaping import LinkShape, shaped_link
from tests.support.forking.launcher import find_forked_program
from tests.support.waiting import read_process_state, wait_until

_PREFIX = "10.231.0."
_PREFIX6 = "fd23:1::"
_FIRST_HOST = 11
_SERVER_ADDRESS = f"{_PREFIX}250"
_DISABLE_BRIDGE_NETFILTER = """
setting=/proc/sys/net/bridge/bridge-nf-call-{family}
[ ! -e $setting ] || echo 0 >$setting
"""
_PARTITION_RULES = """
table %s cut {
  set pairs { type ipv4_addr . ipv4_addr; }
  chain forward {
    type filter hook forward priority 0;
    ip saddr . ip daddr @pairs drop
  }
}
"""


@dataclass
class Lan:
    """`size` namespaces, numbered from 0. `name` distinguishes them from those of other LANs."""

    name: str
    size: int
    _cuts: set[tuple[int, int]] = field(default_factory=set, init=False)
    _cut_family: ClassVar[str] = "bridge"

    def build(self) -> None:
        """Create the namespaces, the bridge and the links between them."""
        run("ip", "netns", "add", self._switch)
        self._build_switch()
        self._in_switch("nft", _PARTITION_RULES % self._cut_family)
        for number in range(self.size):
            self._add_host(number)

    def destroy(self) -> None:
        """Kill all processes and delete the namespaces; this also works on a partly built LAN."""
        for number in range(self.size):
            with suppress(FileNotFoundError):
                self.kill_processes(number)
            run("ip", "netns", "del", self.namespace(number), check=False)
        run("ip", "netns", "del", self._switch, check=False)

    def namespace(self, number: int) -> str:
        """Return the name of a host's network namespace."""
        return f"skep-{self.name}-{number}"

    def address(self, number: int) -> str:
        """Return a host's address."""
        return f"{_PREFIX}{_FIRST_HOST + number}"

    def address6(self, number: int) -> str:
        """Return a host's IPv6 address."""
        return f"{_PREFIX6}{_FIRST_HOST + number}"

    def add_server_address(self) -> tuple[str, tuple[str, ...]]:
        """Give the switch an address, for servers that outlive the reboot of any host.

        Returns the address, and the command that enters the switch's namespace.
        """
        self._in_switch("ip", "link", "set", "lo", "up")
        # Otherwise the bridge takes the lowest MAC of its ports, which can change.
        self._in_switch("ip", "link", "set", "lan", "address", "02:00:0a:e7:00:fa")
        self._in_switch("ip", "addr", "replace", f"{_SERVER_ADDRESS}/24", "dev", "lan")
        return _SERVER_ADDRESS, ("nsenter", f"--net=/run/netns/{self._switch}")

    def processes(self, number: int) -> list[int]:
        """Return a host's PIDs: the processes in its namespace, its gateway, and their children."""
        inode = os.stat(f"/run/netns/{self.namespace(number)}").st_ino
        script = re.compile(rf"/skep-{self.name}-{number}(-\w+)?/exec/gateway/".encode())
        return descendants(
            pid
            for pid in _all_pids()
            if _netns_inode(pid) == inode or script.search(read_cmdline(pid))
        )

    def kill_processes(self, number: int) -> None:
        """SIGKILL all processes of a host, including those that start in the meantime.

        All are stopped first. Otherwise a daemon could see a container die and start a process,
        or a new child could lose its parent, and with it the link to this host.
        """
        stopped: set[int] = set()
        while pids := set(self.processes(number)):
            if running := pids - stopped:
                _send_signal(running, signal.SIGSTOP)
                stopped |= running
            else:
                kill_all(pids)

    def cut(self, *senders: int, to: Iterable[int]) -> None:
        """Drop packets from `senders` to the hosts in `to`; the reverse direction stays open."""
        self._change("add", {(a, b) for a in senders for b in to if a != b} - self._cuts)

    def partition(self, *one_side: int) -> None:
        """Drop all packets, in both directions, between these hosts and the others."""
        others = [number for number in range(self.size) if number not in one_side]
        self.cut(*one_side, to=others)
        self.cut(*others, to=one_side)

    def heal(self) -> None:
        """Remove all cuts and partitions."""
        self._change("delete", set(self._cuts))

    def unplug(self, number: int) -> None:
        """Take the host's switch port down, so that the host sees its link go down."""
        run("ip", "-n", self._port_namespace(number), "link", "set", f"port{number}", "down")

    def plug(self, number: int) -> None:
        """Bring the host's switch port up again."""
        run("ip", "-n", self._port_namespace(number), "link", "set", f"port{number}", "up")

    @contextmanager
    def shaped(self, *senders: int, shape: LinkShape) -> Iterator[None]:
        """Limit, delay and lose the packets that these hosts send, while the block runs."""
        with ExitStack() as stack:
            for number in senders:
                stack.enter_context(shaped_link(self.namespace(number), "eth0", shape))
            yield

    def limit_rate(self, rate_mbit: int) -> None:
        """Limit every host's link in both directions, with the kernel's token bucket filter."""
        bucket = ("root", "tbf", "rate", f"{rate_mbit}mbit", "burst", "128k", "latency", "50ms")
        for number in range(self.size):
            run("tc", "-n", self.namespace(number), "qdisc", "replace", "dev", "eth0", *bucket)
            outside = self._port_namespace(number)
            run("tc", "-n", outside, "qdisc", "replace", "dev", f"port{number}", *bucket)

    @contextmanager
    def extra_host(self) -> Iterator[int]:
        """Add a namespace for the duration of the block, and yield its number."""
        self._add_host(self.size)
        try:
            yield self.size
        finally:
            self._in_switch("ip", "link", "del", f"port{self.size}")
            run("ip", "netns", "del", self.namespace(self.size))

    def replace_host(self, number: int) -> None:
        """Give a host without processes a fresh namespace, as after a reboot. It is unplugged."""
        mac = run("ip", "-n", self.namespace(number), "-br", "link", "show", "eth0").split()[2]
        run("ip", "-n", self._port_namespace(number), "link", "del", f"port{number}")
        run("ip", "netns", "del", self.namespace(number))
        self._add_host(number)
        self.unplug(number)
        run("ip", "-n", self.namespace(number), "link", "set", "eth0", "address", mac)

    @property
    def _switch(self) -> str:
        return f"skep-{self.name}-lan"

    def _port_namespace(self, _number: int, /) -> str:
        """Return the namespace with the other end of a host's link."""
        return self._switch

    def _build_switch(self) -> None:
        self._in_switch("ip", "link", "add", "lan", "type", "bridge")
        self._in_switch("ip", "link", "set", "lan", "up")
        # A real switch filters no packets. A kernel without br_netfilter lacks these settings.
        for family in ("iptables", "ip6tables", "arptables"):
            self._in_switch("sh", "-c", _DISABLE_BRIDGE_NETFILTER.format(family=family))

    def _change(self, operation: str, pairs: set[tuple[int, int]]) -> None:
        if not pairs:
            return
        elements = ", ".join(f"{self.address(a)} . {self.address(b)}" for a, b in pairs)
        self._in_switch("nft", f"{operation} element {self._cut_family} cut pairs {{ {elements} }}")
        self._cuts ^= pairs

    def _add_host(self, number: int) -> None:
        netns = self.namespace(number)
        run("ip", "netns", "add", netns)
        self._in_switch(
            "ip", "link", "add", f"port{number}", "type", "veth",
            "peer", "name", "eth0", "netns", netns,
        )  # fmt: skip
        self._in_switch("ip", "link", "set", f"port{number}", "master", "lan", "up")
        for command in (
            ("ip", "link", "set", "lo", "up"),
            ("ip", "addr", "add", f"{self.address(number)}/24", "dev", "eth0"),
            ("ip", "addr", "add", f"{self.address6(number)}/64", "dev", "eth0", "nodad"),
            ("ip", "link", "set", "eth0", "up"),
        ):
            run("ip", "netns", "exec", netns, *command)

    def _in_switch(self, *command: str) -> None:
        run("ip", "netns", "exec", self._switch, *command)


def run(*command: str, check: bool = True) -> str:
    """Run a command and return its stdout; if it fails, raise AssertionError with its stderr."""
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if check and result.returncode != 0:
        message = f"{' '.join(command)}: {result.stderr or result.stdout}"
        raise AssertionError(message)
    return result.stdout


def kill_all(pids: Iterable[int]) -> None:
    """SIGKILL the processes, and wait until all have exited."""
    targets = list(pids)
    _send_signal(targets, signal.SIGKILL)
    wait_until(lambda: not any(map(is_alive, targets)), f"the end of {targets}")


def _send_signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def is_alive(pid: int) -> bool:
    """Return whether a process still runs; a zombie does not."""
    return read_process_state(pid) not in "ZX"


def _all_pids() -> list[int]:
    return [int(entry) for entry in os.listdir("/proc") if entry.isdecimal()]


def _netns_inode(pid: int) -> int:
    try:
        return os.stat(f"/proc/{pid}/ns/net").st_ino
    except OSError:
        return 0


def read_cmdline(pid: int) -> bytes:
    """Return a process's arguments, separated by NUL; b"" if it has exited."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""


def descendants(pids: Iterable[int]) -> list[int]:
    """Return these processes and all their descendants. A forked program counts as its stub's."""
    children: dict[int, list[int]] = {}
    for pid in _all_pids():
        with suppress(FileNotFoundError, ProcessLookupError):
            parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
            children.setdefault(parent, []).append(pid)
    visited: dict[int, None] = {}
    pending = list(pids)
    while pending:
        pid = pending.pop()
        if pid not in visited:
            visited[pid] = None
            pending += children.get(pid, [])
            if program := find_forked_program(pid):
                pending.append(program)
    return list(visited)
