"""Give a link of a network namespace a rate, a delay and a loss, without the kernel's netem.

A tc filter redirects the device's outgoing frames to a tap device. A forwarder process reads them
there, and sends them on the device when they are due, past the filter. It runs outside the
namespace, so it survives a host's crash. The filter survives `nft flush ruleset`.

    with lan.shaped(0, 1, 2, shape=LinkShape(rate_bps=5_000_000, delay_s=0.075, loss=0.01)): ...

From a shell, until SIGTERM: `python shaping.py NAMESPACE eth0 --delay-s 0.075 --loss 0.01 &`.
"""

from __future__ import annotations

import argparse
import ctypes
import fcntl
import os
import random
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, fields

_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_HEADER = 0x1002
_SOL_PACKET, _PACKET_QDISC_BYPASS = 263, 20
_MAX_FRAME_BYTES = 65_535
_PARENT_CHECK_S = 1.0


@dataclass(frozen=True, kw_only=True)
class LinkShape:
    """The outgoing direction of a link. Shape both ends for a round trip of twice the delay.

    rate_bps:  bits a second; 0 for no limit.
    loss:      the share of frames that are lost, from 0 to 1.
    queue_s:   a frame that would wait longer for its turn is dropped, as by a router.
    """

    rate_bps: float = 0
    delay_s: float = 0
    loss: float = 0
    queue_s: float = 0.1


@contextmanager
def shaped_link(namespace: str, device: str, shape: LinkShape) -> Iterator[None]:
    """Shape the frames that leave a device of a named namespace, while the block runs."""
    options = [f"--{name.replace('_', '-')}={value}" for name, value in asdict(shape).items()]
    command = [sys.executable, "-I", __file__, namespace, device, *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as forwarder:
        try:
            assert forwarder.stdout is not None
            assert forwarder.stdout.readline(), f"cannot shape {device} in {namespace}"
            yield
        finally:
            forwarder.terminate()


@contextmanager
def _entered(namespace: str) -> Iterator[None]:
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/self/ns/net") as own, open(f"/run/netns/{namespace}") as other:
        if libc.setns(other.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")
        try:
            yield
        finally:
            libc.setns(own.fileno(), 0)


@contextmanager
def _redirected(namespace: str, device: str) -> Iterator[tuple[int, socket.socket]]:
    """Yield the tap device that gets the device's frames, and a socket that sends on the device."""
    tap_name = f"to-{device}"[:15]

    def configure(program: str, arguments: str, *, check: bool = True) -> None:
        command = [program, "-n", namespace, *arguments.split()]
        subprocess.run(command, check=check, stderr=None if check else subprocess.DEVNULL)

    with _entered(namespace):
        tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", tap_name.encode(), _TAP_WITHOUT_HEADER))
        wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        wire.setsockopt(_SOL_PACKET, _PACKET_QDISC_BYPASS, 1)
        wire.bind((device, 0))
    configure("ip", f"link set {tap_name} addrgenmode none mtu 9000 txqueuelen 10000")
    configure("ip", f"link set {tap_name} up")
    configure("tc", f"qdisc add dev {device} clsact")
    try:
        action = f"action mirred egress redirect dev {tap_name}"
        configure("tc", f"filter add dev {device} egress u32 match u32 0 0 {action}")
        yield tap, wire
    finally:
        configure("tc", f"qdisc del dev {device} clsact", check=False)  # the LAN may be gone


def _forward(tap: int, wire: socket.socket, shape: LinkShape) -> None:
    """Forward frames until the parent process ends."""
    parent, frames, idle_at_s = os.getppid(), deque[tuple[float, bytes]](), 0.0
    while os.getppid() == parent:
        wait_s = frames[0][0] - time.monotonic() if frames else _PARENT_CHECK_S
        if select.select([tap], [], [], max(wait_s, 0))[0]:
            frame, now_s = os.read(tap, _MAX_FRAME_BYTES), time.monotonic()
            if idle_at_s - now_s <= shape.queue_s and random.random() >= shape.loss:
                duration_s = 8 * len(frame) / shape.rate_bps if shape.rate_bps else 0
                idle_at_s = max(idle_at_s, now_s) + duration_s
                frames.append((idle_at_s + shape.delay_s, frame))
        while frames and frames[0][0] <= time.monotonic():
            with suppress(OSError):  # the link is down, or its MTU is too small
                wire.send(frames.popleft()[1])


def _main() -> None:
    parser = argparse.ArgumentParser(description="Shape a device's outgoing frames until SIGTERM.")
    parser.add_argument("namespace")
    parser.add_argument("device")
    for option in fields(LinkShape):
        parser.add_argument(
            f"--{option.name.replace('_', '-')}", type=float, default=option.default
        )
    options = vars(parser.parse_args())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with suppress(PermissionError):
        os.nice(-10)  # a busy machine must not add to the delay
    with _redirected(options.pop("namespace"), options.pop("device")) as (tap, wire):
        os.write(sys.stdout.fileno(), b"shaped\n")
        _forward(tap, wire, LinkShape(**options))


if __name__ == "__main__":
    _main()
