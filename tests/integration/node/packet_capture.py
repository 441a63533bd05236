"""Packet capture in a network namespace, and markers for kernels with and without ESP."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from engine.overlay.adapters.esp import KernelEsp
from tests.integration.node.frame_kinds import describe_frame
from tests.integration.node.overlay_harness import in_namespace

ESP_UNSUPPORTED_REASON = asyncio.run(KernelEsp("skep-esp").find_missing_support(4))
needs_esp = pytest.mark.skipif(
    bool(ESP_UNSUPPORTED_REASON), reason=f"{ESP_UNSUPPORTED_REASON}; make test-vm runs it"
)
needs_no_esp = pytest.mark.skipif(not ESP_UNSUPPORTED_REASON, reason="this kernel has IPsec ESP")

_ETH_ALL = 3


@contextmanager
def capture_packets(netns_path: Path) -> Iterator[list[str]]:
    """Capture frames on eth0 in a namespace; yield the growing list of their descriptions."""

    def open_capture() -> socket.socket:
        # Use protocol 0 until bind(), or the socket would receive from all interfaces until then.
        raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        raw.bind(("eth0", _ETH_ALL))
        raw.settimeout(0.2)
        return raw

    frames: list[str] = []
    stop = threading.Event()

    def listen(capture: socket.socket) -> None:
        while not stop.is_set():
            try:
                frame = capture.recv(1 << 16)
            except TimeoutError:
                continue
            frames.append(describe_frame(frame))

    with in_namespace(netns_path, open_capture) as capture:
        thread = threading.Thread(target=listen, args=(capture,), daemon=True)
        thread.start()
        try:
            yield frames
        finally:
            stop.set()
            thread.join(5)
