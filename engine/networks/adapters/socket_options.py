"""Socket options that the `socket` module does not define: BPF filters and forced buffer sizes.

Source:  socket(7); the kernel's Documentation/networking/filter.rst.
"""

from __future__ import annotations

import ctypes
import socket
import struct
from collections.abc import Sequence

_SO_ATTACH_FILTER = 26
_FORCED_OPTIONS = {socket.SO_SNDBUF: 32, socket.SO_RCVBUF: 33}  # SO_SNDBUFFORCE, SO_RCVBUFFORCE
_INSTRUCTION = struct.Struct("=HBBI")  # struct sock_filter


def attach_filter(sock: socket.socket, program: Sequence[tuple[int, int, int, int]]) -> None:
    """Attach a classic BPF program of (opcode, jump if true, jump if false, operand)."""
    code = b"".join(_INSTRUCTION.pack(*instruction) for instruction in program)
    buffer = ctypes.create_string_buffer(code)
    header = struct.pack("HP", len(program), ctypes.addressof(buffer))  # struct sock_fprog
    sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, header)


def set_buffer_size(sock: socket.socket, option: int, size_bytes: int) -> None:
    """Set SO_RCVBUF or SO_SNDBUF, overriding the system limit if the process is privileged."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, _FORCED_OPTIONS[option], size_bytes)
    except PermissionError:  # in a user namespace
        sock.setsockopt(socket.SOL_SOCKET, option, size_bytes)
