"""TCP between the simulated machines: delay, retransmission, resets and one-way cuts."""

from __future__ import annotations

import asyncio
import errno
import os
import ssl
import struct
from collections import deque
from collections.abc import Callable
from random import Random
from types import SimpleNamespace

from tests.sim.cluster.scheduler import Process

LOOPBACK = "127.0.0.1"
_MIN_DELAY_S, _JITTER_S = 0.0001, 0.0009
# Linux's first and longest retransmission timeouts.
_FIRST_RTO_S, _MAX_RTO_S = 0.2, 120.0
_SYN_RTO_S = 1.0
# Of `struct tcp_info`: state, retransmits, last_data_recv, last_ack_recv, rtt, bytes_acked, min_rtt
_TCP_INFO = struct.Struct("=BxB49xII8xI48xQ20xI")


def _create_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class Network:
    """The links between hosts, which are named by their addresses.

    cuts:      the (source, destination) pairs whose packets are lost, once for each fault.
    delays_s:  by host, the time that its packets take in addition.
    """

    def __init__(self, kernel: Process, random: Random) -> None:
        self.kernel = kernel
        self.powered_hosts: set[str] = set()
        self.cuts: list[tuple[str, str]] = []
        self.delays_s: dict[str, float] = {}
        self.listeners: dict[tuple[str, int], object] = {}
        self._random = random.random

    def is_open(self, source: str, destination: str) -> bool:
        """Return whether a packet gets from one host to another."""
        powered = self.powered_hosts
        return (
            source in powered and destination in powered and (source, destination) not in self.cuts
        )

    def can_talk(self, one: str, other: str) -> bool:
        """Return whether packets get through in both directions."""
        return self.is_open(one, other) and self.is_open(other, one)

    def draw_delay_s(self, source: str, destination: str) -> float:
        """Return the time that the next packet takes."""
        delay_s = _MIN_DELAY_S + _JITTER_S * self._random()
        if self.delays_s and source != destination:
            delay_s += self.delays_s.get(source, 0) + self.delays_s.get(destination, 0)
        return delay_s

    async def wait_round_trip(self, source: str, destination: str) -> None:
        """Send a packet until the destination's kernel answers it."""
        rto_s = _SYN_RTO_S
        while True:
            await asyncio.sleep(2 * self.draw_delay_s(source, destination))
            if self.can_talk(source, destination):
                return
            await asyncio.sleep(rto_s)
            rto_s *= 2

    async def find_listener(self, source: str, address: str) -> tuple[str, object]:
        """Connect to host:port; return the host and its listener. Errors: OSError."""
        host, _, port = address.rpartition(":")
        host = source if host == LOOPBACK else host
        await self.wait_round_trip(source, host)
        if (listener := self.listeners.get((host, int(port)))) is None:
            raise _create_error(errno.ECONNREFUSED)
        return host, listener

    async def is_host_up(self, source: str, destination: str) -> bool:
        """Probe a host, as `manager/dispatcher/host_probe.py` does."""
        try:
            async with asyncio.timeout(1):
                await self.wait_round_trip(source, destination)
        except TimeoutError:
            return False
        return True


class Socket:
    """One end of a connection, with the methods of a non-blocking `ssl.SSLSocket`.

    user_timeout_s:  as TCP_USER_TIMEOUT, how long data may remain unacknowledged.
    """

    context = SimpleNamespace(verify_mode=ssl.CERT_NONE)  # so the server checks the chain itself

    def __init__(self, network: Network, process: Process, host: str) -> None:
        self.host = host
        self.peer: Socket = self
        self.peer_chain: list[bytes] = []
        self.user_timeout_s = 900.0
        self._network = network
        self._process = process
        self._input: deque[bytes] = deque()
        self._error: OSError | None = None
        self._reader = self._schedule = None
        self._is_closed = False
        self._unsent: list[bytes] = []
        self._retransmits = self._delivered_bytes = 0
        self._last_arrival_s = self._round_trip_s = 0.0
        self._last_packet_s = self._stalled_since_s = network.kernel.now_s()
        process.on_exit.append(self.close)

    def fileno(self) -> Socket:
        return self

    def set_reader(self, reader, schedule: Callable | None) -> None:
        self._reader, self._schedule = reader, schedule
        if reader is not None and (self._input or self._error):
            schedule(reader)

    def has_input(self) -> bool:
        return bool(self._input)

    def read(self, _size: int) -> bytes:
        if self._input:
            return self._input.popleft()
        raise self._error or ssl.SSLWantReadError

    def write(self, data) -> int:
        if self._error is not None:
            raise self._error
        self._send(bytes(data))
        return len(data)

    def close(self) -> None:
        """Send FIN, unless the machine has lost power."""
        if not self._is_closed:
            self._is_closed = True
            if self.close in self._process.on_exit:
                self._process.on_exit.remove(self.close)
            if self.host not in self._network.powered_hosts:
                self._error = _create_error(errno.ENETDOWN)
            elif self._error is None:
                self._send(b"")

    def getpeername(self) -> tuple[str, int]:
        return LOOPBACK if self.peer.host == self.host else self.peer.host, 0

    def get_unverified_chain(self) -> list[bytes]:
        return self.peer_chain

    def setsockopt(self, *_arguments) -> None:
        pass

    def getsockopt(self, _level: int, _option: int, size: int) -> bytes:
        """Return TCP_INFO."""
        silence_ms = int((self._network.kernel.now_s() - self._last_packet_s) * 1000)
        rtt_us, retransmits = int(self._round_trip_s * 1e6), min(self._retransmits, 255)
        fields = retransmits, silence_ms, silence_ms, rtt_us, self._delivered_bytes, rtt_us
        return _TCP_INFO.pack(1, *fields)[:size]

    def _send(self, segment: bytes) -> None:
        self._unsent.append(segment)
        if not self._retransmits:
            self._stalled_since_s = self._network.kernel.now_s()
            self._transmit()

    def _transmit(self) -> None:
        """Deliver the unsent segments, and try again until the peer's kernel acknowledges them."""
        network, peer = self._network, self.peer
        kernel, now_s = network.kernel, network.kernel.now_s()
        if self._error is not None:
            return
        if network.is_open(self.host, peer.host):
            delay_s = network.draw_delay_s(self.host, peer.host)
            self._last_arrival_s = max(self._last_arrival_s + 1e-6, now_s + delay_s)
            segments, self._unsent = self._unsent, []
            kernel.call_later(self._last_arrival_s - now_s, peer._receive, segments)
            if network.is_open(peer.host, self.host):
                self._retransmits, self._last_packet_s, self._round_trip_s = 0, now_s, 2 * delay_s
                self._delivered_bytes += sum(map(len, segments))
                return
        if (left_s := self._stalled_since_s + self.user_timeout_s - now_s) <= 0:
            self._fail(errno.ETIMEDOUT)
            return
        rto_s = min(_FIRST_RTO_S * 2**self._retransmits, _MAX_RTO_S, left_s)
        self._retransmits += 1
        kernel.call_later(rto_s, self._transmit)

    def _receive(self, segments: list[bytes]) -> None:
        if self._is_closed or self._error is not None:
            if self._network.is_open(self.host, self.peer.host):
                delay_s = self._network.draw_delay_s(self.host, self.peer.host)
                # The reset must not overtake the data that was sent before it.
                due_s = max(self._last_arrival_s + 1e-6, self._network.kernel.now_s() + delay_s)
                self._network.kernel.call_at(due_s, self.peer._fail, errno.ECONNRESET)
            return
        self._last_packet_s = self._network.kernel.now_s()
        self._input += segments
        self._wake_reader()

    def _fail(self, number: int) -> None:
        self._error = self._error or _create_error(number)
        self._wake_reader()

    def _wake_reader(self) -> None:
        if self._reader is not None:
            self._schedule(self._reader)
