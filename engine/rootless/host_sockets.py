"""Pass sockets of the host's network namespace to the daemon, which cannot enter it.

A socket stays in the namespace in which it was created. The supervisor runs on the host, and
creates sockets on request. The channel is a seqpacket socket pair:

    request:  serial number, family, type
    reply:    serial number, errno; with the socket as SCM_RIGHTS if errno is 0
"""

from __future__ import annotations

import errno
import os
import socket
import struct

from skep.api.errors import Unavailable

_REQUEST = struct.Struct("Qii")
_REPLY = struct.Struct("Qi")


class HostSockets:
    """The daemon's end of the channel. A request blocks for one local round trip."""

    def __init__(self, channel: socket.socket, timeout_s: float = 5.0) -> None:
        channel.settimeout(timeout_s)
        self._channel = channel
        self._serial = 0

    def create(self, family: int, kind: int) -> socket.socket:
        """Return an unbound socket. Errors: OSError of socket(2); Unavailable."""
        self._serial += 1
        try:
            self._channel.send(_REQUEST.pack(self._serial, family, kind))
            error_number, fds = self._receive_reply()
        except (OSError, struct.error) as error:
            raise Unavailable(
                "cannot open a port on the host: the process `skep daemon --rootless` does not "
                "respond; resume it if it is suspended"
            ) from error
        if not fds:
            error_number = error_number or errno.EMFILE
            raise OSError(error_number, os.strerror(error_number))
        os.set_inheritable(fds[0], False)  # noqa: FBT003 - positional only
        return socket.socket(fileno=fds[0])

    def _receive_reply(self) -> tuple[int, list[int]]:
        while True:
            message, fds, _, _ = socket.recv_fds(self._channel, _REPLY.size, 1)
            serial, error_number = _REPLY.unpack(message)
            if serial == self._serial:
                return error_number, fds
            for fd in fds:  # a late reply to a request that timed out
                os.close(fd)


def serve_request(channel: socket.socket) -> bool:
    """Answer one request at the supervisor's end; return False if the daemon's end is closed."""
    try:
        serial, family, kind = _REQUEST.unpack(channel.recv(_REQUEST.size))
        try:
            sock = socket.socket(family, kind)
        except OSError as error:
            channel.send(_REPLY.pack(serial, error.errno))
        else:
            with sock:
                socket.send_fds(channel, [_REPLY.pack(serial, 0)], [sock.fileno()])
    except (ConnectionError, struct.error):
        return False
    return True
