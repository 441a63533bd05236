"""Sockets for probing overlay tunnels and checking whether peer hosts are up.

A probe enters the tunnel as a container's frame would, so it passes the same forwarding entries,
encryption and firewalls.
"""

from __future__ import annotations

import asyncio
import errno
import fcntl
import select
import socket
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.netns import enter_network
from engine.networks.adapters.socket_options import attach_filter, set_buffer_size
from engine.paths.core.frames import ECHO_REPLY, ICMP, build_echo_request
from engine.paths.core.socket_filters import (
    Program,
    build_reply_filter,
    build_role_filter,
    build_traffic_filter,
)
from skep.api.addresses import get_ip_version
from skep.process.tasks import finish_in_thread

_ETH_P_ALL = 0x0003
_SOL_PACKET, _PACKET_IGNORE_OUTGOING = 263, 23
_SIOCGIFMTU = 0x8921
_IFREQ = struct.Struct("16si20x")
_PROBE_BUFFER_BYTES = 2 << 20
# A small buffer bounds the cost of sampling traffic: the kernel drops whatever does not fit.
_TRAFFIC_BUFFER_BYTES = 32 << 10
_MAX_REPLIES_PER_READ, _MAX_SAMPLES_PER_READ = 2048, 128
_FRAME_BYTES = 128
_DEVICE_GONE_ERRNOS = {errno.ENXIO, errno.ENODEV, errno.ENETDOWN}

# The managers' port, which firewalls between nodes leave open. A worker refuses the connection,
# which also proves that it is up.
_MANAGER_PORT = 2377
_HOST_CHECK_TIMEOUT_S = 0.7


@dataclass(frozen=True, slots=True)
class _Tunnel:
    network_id: str
    vni: int
    probe_socket: socket.socket
    traffic_socket: socket.socket


class TunnelSockets:
    """The sockets of all probed networks. Sending and receiving never block."""

    def __init__(self) -> None:
        self._networks: dict[str, dict[int, _Tunnel]] = {}
        self._tunnels_by_fd: dict[int, _Tunnel] = {}
        self._epoll = select.epoll()

    @property
    def network_ids(self) -> set[str]:
        """The networks with open sockets."""
        return set(self._networks)

    async def open(self, network_id: str, namespace: str, vnis: Sequence[int], mark: int) -> None:
        """Open a network's tunnel sockets, and set `SO_MARK` to `mark`. Errors: Internal."""
        tunnels = await run_in_new_thread(
            lambda: _open_tunnels(network_id, Path(namespace), vnis), _close_tunnels
        )
        self._networks[network_id] = {tunnel.vni: tunnel for tunnel in tunnels}
        for tunnel in tunnels:
            tunnel.probe_socket.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
            for sock in (tunnel.probe_socket, tunnel.traffic_socket):
                self._tunnels_by_fd[sock.fileno()] = tunnel
                self._epoll.register(sock, select.EPOLLIN)

    async def close(self, network_ids: Iterable[str]) -> None:
        """Close the sockets of these networks."""
        tunnels = [tunnel for id_ in network_ids for tunnel in self._networks.pop(id_).values()]
        for tunnel in tunnels:
            for sock in (tunnel.probe_socket, tunnel.traffic_socket):
                del self._tunnels_by_fd[sock.fileno()]
                self._epoll.unregister(sock)
        if tunnels:
            # Use a thread: closing a packet socket blocks for an RCU grace period.
            await finish_in_thread(_close_tunnels, tunnels)

    async def close_all(self) -> None:
        """Close all sockets and the epoll instance."""
        await self.close(self.network_ids)
        self._epoll.close()

    def read_mtu(self, network_id: str, vnis: Sequence[int]) -> int:
        """Return the smallest MTU of a network's tunnels, or 0 if the sockets must be reopened."""
        tunnels = self._networks[network_id]
        if tunnels.keys() != set(vnis):
            return 0
        try:
            return min(_read_mtu(tunnel.probe_socket) for tunnel in tunnels.values())
        except OSError:
            return 0

    def send(self, network_id: str, vni: int, frame: bytes) -> bool:
        """Send a frame; return False if the tunnel is gone. Other errors count as packet loss."""
        try:
            self._networks[network_id][vni].probe_socket.send(frame)
        except OSError as error:
            return error.errno not in _DEVICE_GONE_ERRNOS
        return True

    def receive(self) -> tuple[list[bytes], list[tuple[str, bytes]]]:
        """Return the probe replies, and sampled traffic as (network id, frame) pairs."""
        replies: list[bytes] = []
        samples: list[tuple[str, bytes]] = []
        for fd, _ in self._epoll.poll(0):
            tunnel = self._tunnels_by_fd[fd]
            if fd == tunnel.probe_socket.fileno():
                replies += _drain(tunnel.probe_socket, _MAX_REPLIES_PER_READ)
            else:
                frames = _drain(tunnel.traffic_socket, _MAX_SAMPLES_PER_READ)
                samples += ((tunnel.network_id, frame) for frame in frames)
        return replies, samples


class RoleSockets:
    """The sockets for questions about roles, by network id and VNI. Errors count as packet loss."""

    def __init__(self) -> None:
        self._sockets: dict[tuple[str, int], socket.socket] = {}

    async def refresh(
        self, marks: Mapping[tuple[str, int], int], get_namespace: Callable[[str], str]
    ) -> None:
        """Keep a socket on exactly these tunnels, each with its `SO_MARK`."""
        for key, sock in [*self._sockets.items()]:
            if key not in marks or not _has_device(sock):
                await finish_in_thread(self._sockets.pop(key).close)
        for key in marks.keys() - self._sockets.keys():
            network_id, vni = key
            create = partial(_open_role_socket, Path(get_namespace(network_id)), vni, marks[key])
            with suppress(OSError):  # during a repair; the prober reports a lasting failure
                self._sockets[key] = await run_in_new_thread(create, socket.socket.close)

    async def close_all(self) -> None:
        """Close all sockets."""
        while self._sockets:
            await finish_in_thread(self._sockets.popitem()[1].close)

    def send(self, network_id: str, vni: int, frame: bytes) -> None:
        """Send a frame."""
        if (sock := self._sockets.get((network_id, vni))) is not None:
            with suppress(OSError):
                sock.send(frame)

    def receive(self, network_id: str) -> list[bytes]:
        """Return the frames that have arrived on a network."""
        sockets = (sock for (id_, _), sock in self._sockets.items() if id_ == network_id)
        return [frame for sock in sockets for frame in _drain(sock, _MAX_REPLIES_PER_READ)]


def _open_role_socket(namespace: Path, vni: int, mark: int) -> socket.socket:
    with ExitStack() as undo:
        enter_network(namespace)
        sock = _open_socket(undo, vni, build_role_filter(), _PROBE_BUFFER_BYTES)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
        undo.pop_all()
    return sock


def _has_device(bound_socket: socket.socket) -> bool:
    return bool(bound_socket.getsockname()[0])


def _open_tunnels(network_id: str, namespace: Path, vnis: Sequence[int]) -> list[_Tunnel]:
    with translate_errors("open the sockets that probe other nodes"), ExitStack() as undo:
        enter_network(namespace)
        tunnels = [
            _Tunnel(
                network_id,
                vni,
                _open_socket(undo, vni, build_reply_filter(), _PROBE_BUFFER_BYTES),
                _open_socket(undo, vni, build_traffic_filter(), _TRAFFIC_BUFFER_BYTES),
            )
            for vni in vnis
        ]
        undo.pop_all()
    return tunnels


def _open_socket(undo: ExitStack, vni: int, program: Program, buffer_bytes: int) -> socket.socket:
    sock = undo.enter_context(
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
    )
    attach_filter(sock, program)
    with suppress(OSError):  # requires Linux 4.20; avoids copying each outgoing packet
        sock.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
    # Size the send buffer too: a probe to a dead machine occupies it while ARP is unresolved.
    for option in socket.SO_RCVBUF, socket.SO_SNDBUF:
        set_buffer_size(sock, option, buffer_bytes)
    # Use ETH_P_ALL: a bridge consumes its ports' frames before protocol-specific sockets see them.
    sock.bind((f"vx{vni}", _ETH_P_ALL))
    return sock


def _close_tunnels(tunnels: list[_Tunnel]) -> None:
    for tunnel in tunnels:
        tunnel.probe_socket.close()
        tunnel.traffic_socket.close()


def _read_mtu(bound_socket: socket.socket) -> int:
    name = bound_socket.getsockname()[0]  # empty once the device is deleted
    mtu: int = _IFREQ.unpack(fcntl.ioctl(bound_socket, _SIOCGIFMTU, _IFREQ.pack(name.encode(), 0)))[
        1
    ]
    return mtu


def _drain(sock: socket.socket, limit: int) -> Iterator[bytes]:
    with suppress(OSError):
        for _ in range(limit):
            yield sock.recv(_FRAME_BYTES)


async def is_host_up(address: str) -> bool:
    """Return whether a host responds to a ping or a TCP connection attempt."""
    for check in (_ping, _connect):
        with suppress(OSError):
            async with asyncio.timeout(_HOST_CHECK_TIMEOUT_S):
                await check(address)
            return True
    return False


async def _ping(address: str) -> None:
    version = get_ip_version(address)
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, ICMP[version]) as raw:
        raw.connect((address, 0))
        raw.send(build_echo_request(version))
        while True:
            packet = await asyncio.get_running_loop().sock_recv(raw, 128)
            start = 4 * (packet[0] & 0x0F) if version == 4 else 0  # skip the IPv4 header
            if packet[start] == ECHO_REPLY[version]:
                return


async def _connect(address: str) -> None:
    with suppress(ConnectionRefusedError):
        _, writer = await asyncio.open_connection(address, _MANAGER_PORT)
        writer.close()
