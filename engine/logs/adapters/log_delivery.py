"""Connect to remote log servers, and store checkpoints that record how much of a log was sent."""

from __future__ import annotations

import asyncio
import ssl
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

from engine.logs.adapters.datagram_connection import DatagramConnection
from engine.logs.adapters.log_watch import LogWriteWatcher
from engine.logs.core.log_server import LogServer, TlsOptions
from engine.logs.ports import LogConnection
from skep.api.errors import Internal, Unavailable
from skep.api.outbound.tls import create_client_context, load_client_certificate
from skep.process.atomic_files import replace_file_unsynced
from skep.process.streams import send
from skep.process.tasks import run_to_completion

_BATCH_BYTES = 1 << 16
_WRITE_TIMEOUT_S = 30.0

_CONNECT_TIMEOUT_S = 10.0
_THREADS = 3

T = TypeVar("T")


class StreamConnection:
    """Implements `LogConnection` for TCP, TLS and Unix stream sockets."""

    def __init__(
        self, server: LogServer, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._server = server
        self._reader = reader
        self._writer = writer

    @classmethod
    async def connect(cls, server: LogServer, tls: ssl.SSLContext | None) -> StreamConnection:
        """Connect to the server. Errors: OSError."""
        if server.network == "unix":
            reader, writer = await asyncio.open_unix_connection(server.path)
        else:
            reader, writer = await asyncio.open_connection(server.host, server.port, ssl=tls)
        # Make `drain` wait until all data has been handed to the kernel.
        writer.transport.set_write_buffer_limits(high=0)
        return cls(server, reader, writer)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all messages, removing each once written or acknowledged. Errors: Unavailable."""
        try:
            while messages:
                if self._reader.at_eof():
                    raise ConnectionResetError(0, "closed by the server")
                count, data = _next_batch(messages)
                async with asyncio.timeout(_WRITE_TIMEOUT_S):
                    await send(self._writer, data)
                    await self._reader.readexactly(count * self._server.ack_bytes)
                for _ in range(count):
                    messages.popleft()
        except (OSError, EOFError) as error:
            reason = (getattr(error, "strerror", "") or str(error) or "i/o timeout").lower()
            raise Unavailable(f"write {self._server}: {reason}") from error

    def close(self) -> None:
        """Close the connection after flushing buffered data."""
        self._writer.close()


def _next_batch(messages: deque[bytes]) -> tuple[int, bytes]:
    """Return the number of messages in the next write, and their bytes."""
    batch = []
    size = 0
    for message in messages:
        batch.append(message)
        size += len(message)
        if size >= _BATCH_BYTES:
            break
    return len(batch), b"".join(batch)


class RemoteLogDelivery:
    """Implements `LogDelivery`."""

    def __init__(self) -> None:
        self._write_watcher = LogWriteWatcher(include_renames=True)
        self._executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="log-send")

    async def connect(self, servers: Sequence[LogServer]) -> LogConnection:
        """Connect to the first reachable server; see `LogDelivery.connect`."""
        for server in servers[:-1]:
            try:
                return await self._connect(server)
            except Unavailable:
                continue
        return await self._connect(servers[-1])

    def watch_next_write(self, log: Path) -> asyncio.Future[None]:
        """Return a future that completes at the log's next write or rotation."""
        return self._write_watcher.watch_next_write(log)

    async def load_checkpoint(self, log: Path) -> bytes:
        """Return the log's saved checkpoint, or b"" if there is none."""
        return await self._run(_read_checkpoint, _checkpoint_path(log))

    async def save_checkpoint(self, log: Path, checkpoint: bytes) -> None:
        """Atomically save a checkpoint next to the log. Errors: Internal."""
        await self._run(_write_checkpoint, _checkpoint_path(log), checkpoint)

    def close(self) -> None:
        """Close the inotify watches and stop the threads."""
        self._write_watcher.close()
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def _connect(self, server: LogServer) -> LogConnection:
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                if server.network in {"udp", "unixgram"}:
                    return await DatagramConnection.connect(server, self._executor)
                tls = await self._run(_create_tls_context, server.tls) if server.tls else None
                return await StreamConnection.connect(server, tls)
        except TimeoutError as error:
            raise Unavailable(f"dial {server}: i/o timeout") from error
        except OSError as error:
            reason = error.strerror or str(error)
            raise Unavailable(f"dial {server}: connect: {reason.lower()}") from error

    async def _run(self, work: Callable[..., T], *args: Any) -> T:
        return await run_to_completion(
            asyncio.get_running_loop().run_in_executor(self._executor, work, *args)
        )


def _create_tls_context(options: TlsOptions) -> ssl.SSLContext:
    """Return the TLS settings of a client. Errors: OSError, including ssl.SSLError."""
    context = create_client_context(ca_file=options.ca, verify=options.verify)
    if options.cert:
        load_client_certificate(context, options.cert, options.key)
    return context


def _checkpoint_path(log_path: Path) -> Path:
    # Use a subdirectory, so that checkpoint writes do not wake watchers of the log's directory.
    return log_path.with_name(f"{log_path.name}.sent") / "mark"


def _read_checkpoint(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


def _write_checkpoint(path: Path, checkpoint: bytes) -> None:
    try:
        if path.parent.parent.is_dir():  # the container may have been removed
            path.parent.mkdir(mode=0o700, exist_ok=True)
            replace_file_unsynced(path, checkpoint, temporary=path.with_suffix(".new"))
    except OSError as error:
        raise Internal(f"cannot write {path}: {error.strerror}") from error
