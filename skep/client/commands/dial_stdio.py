"""`skep dial-stdio`: the remote end of an ssh connection, on a node without the docker command."""

from __future__ import annotations

import argparse
import os
import sys
import threading
from contextlib import closing, suppress

from skep.api.errors import SkepError
from skep.client.command import Command
from skep.client.connection.resolve import resolve_endpoint
from skep.client.connection.stream import DaemonStream

_CHUNK_BYTES = 256 * 1024


def _relay(args: argparse.Namespace) -> None:
    with closing(DaemonStream(resolve_endpoint(args))) as stream:
        threading.Thread(target=_send_input, args=(stream,), daemon=True).start()
        while data := stream.recv(_CHUNK_BYTES):
            sys.stdout.buffer.write(data)
            sys.stdout.buffer.flush()


def _send_input(stream: DaemonStream) -> None:
    with suppress(SkepError):  # the reading side reports a lost connection
        # Unbuffered, since Python cannot exit while a thread holds the lock of sys.stdin.
        while data := os.read(sys.stdin.fileno(), _CHUNK_BYTES):
            stream.sendall(data)
        stream.close_write()


DIAL_STDIO = Command(
    description="Connect standard input and output to the daemon, as `docker system dial-stdio` "
    "does. For an ssh:// address, `skep` runs this on a node that lacks the docker command.",
    examples=(r"printf 'GET /_ping HTTP/1.0\r\n\r\n' | skep dial-stdio",),
    run=_relay,
)
