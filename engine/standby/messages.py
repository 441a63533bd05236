"""The protocol between the daemon and the process that holds its resolver sockets (the holder).

A message is a verb and its NUL-separated arguments, sent on a SOCK_SEQPACKET socket, and may carry
descriptors. The two processes may run different releases, so each ignores unknown verbs.

    hold PATH INODE   both ways: a network namespace, with its resolver's UDP and TCP sockets.
                      The gateway's namespace has no sockets.
    drop PATH         to the holder: release a namespace and close its sockets
    snapshot          both ways: a memfd with the DNS state (see `snapshot.py`)
    command ARG...    to the holder: the command line of the standby server (see `server.py`)
    error TEXT        to a new daemon: why the standby server failed
    end               to a new daemon: the holder has sent all of its state
    ping, pong        the holder checks that the daemon's event loop is responsive
"""

from __future__ import annotations

import array
import os
import socket

HOLD, DROP, SNAPSHOT, COMMAND = "hold", "drop", "snapshot", "command"
ERROR, END, PING, PONG = "error", "end", "ping", "pong"
_MAX_BYTES = 65536
_MAX_DESCRIPTORS = 8


def send(connection: socket.socket, fields: list[str], descriptors: tuple[int, ...] = ()) -> None:
    """Send a verb and its arguments. Errors: OSError."""
    rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", descriptors))
    connection.sendmsg([os.fsencode("\0".join(fields))], [rights] if descriptors else [])


def receive(connection: socket.socket) -> tuple[list[str], tuple[int, ...]]:
    """Return a message's verb and arguments, and its descriptors. Errors: OSError, also at EOF."""
    descriptors = array.array("i")
    space = socket.CMSG_SPACE(_MAX_DESCRIPTORS * descriptors.itemsize)
    data, ancillary, _, _ = connection.recvmsg(_MAX_BYTES, space, socket.MSG_CMSG_CLOEXEC)
    if not data:
        raise ConnectionAbortedError("the connection was closed")
    for _, _, content in ancillary:
        descriptors.frombytes(content)
    return os.fsdecode(data).split("\0"), tuple(descriptors)


def close_descriptors(descriptors: tuple[int, ...]) -> None:
    """Close the descriptors received with a message."""
    for descriptor in descriptors:
        os.close(descriptor)


def read_inode(path: str) -> str:
    """Return the inode number of a socket file or a mounted namespace; "" if there is none."""
    try:
        return str(os.stat(path).st_ino)
    except OSError:
        return ""
