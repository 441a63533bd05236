"""Run one build on a node: send its missing files, answer its questions, and follow its steps."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.api.types.deploys.stack_builds import (
    BUILD_PATH,
    HEARTBEAT_INTERVAL_S,
    LENGTH_BYTES,
    MAX_MESSAGE_BYTES,
    BuildFailed,
    BuildStart,
    BuildSucceeded,
    BuildWarning,
    ContextEntry,
    CredentialsReply,
    CredentialsRequest,
    FileChunk,
    Heartbeat,
    MissingFiles,
    NodeMessage,
    StepOutput,
    StepState,
    pack_message,
)
from skep.api.types.registry import AuthConfig
from skep.client.connection.api_client import ApiClient
from skep.client.connection.stream import DaemonStream

_CHUNK_BYTES: Final = 256 << 10
_SILENCE_TIMEOUT_S: Final = 12 * HEARTBEAT_INTERVAL_S
_DECODER: Final = msgspec.msgpack.Decoder(NodeMessage)


@dataclass(frozen=True, slots=True)
class Upload:
    """The files of a context that the node lacks."""

    context: str
    file_count: int
    total_count: int
    size_bytes: int


BuildEvent = Upload | StepState | StepOutput | BuildWarning


class BuildSession:
    """One thread calls `run`, and any thread may call `cancel`."""

    def __init__(
        self,
        api: ApiClient,
        find_credentials: Callable[[str], AuthConfig | None],
        on_event: Callable[[BuildEvent], None],
    ) -> None:
        self._api = api
        self._find_credentials = find_credentials
        self._on_event = on_event
        self._stream: DaemonStream | None = None
        self._is_cancelled = False

    def run(
        self, node_id: str, repositories: Sequence[str], start: BuildStart, roots: Sequence[str]
    ) -> BuildSucceeded | BuildFailed:
        """Build, and return the node's result. `roots` are the directories of the contexts.

        Errors:  SkepError if the node refuses the build or is lost, or a file cannot be read.
        """
        query = {"node": node_id, "t": repositories}
        with self._api.hijack("POST", BUILD_PATH, query=query) as stream:
            self._stream = stream
            if self._is_cancelled:
                return BuildFailed(Message="cancelled")
            stream.set_timeout(_SILENCE_TIMEOUT_S)
            _send_start(stream, start)
            contexts = zip(start.Contexts, roots, strict=True)
            for message in _receive(stream):
                if isinstance(message, BuildSucceeded | BuildFailed):
                    return message
                if isinstance(message, CredentialsRequest):
                    reply = CredentialsReply(self._find_credentials(message.Registry))
                    stream.sendall(pack_message(reply))
                elif isinstance(message, MissingFiles):
                    context, root = next(contexts)
                    files = [context.Entries[index] for index in message.Indexes]
                    total_count = sum(map(_is_file, context.Entries))
                    size_bytes = sum(entry.Size for entry in files)
                    self._on_event(Upload(context.Name, len(files), total_count, size_bytes))
                    _send_files(stream, root, files)
                elif not isinstance(message, Heartbeat):
                    self._on_event(message)
        raise Unavailable("the connection to the node was lost")

    def cancel(self) -> None:
        """Close the connection, which makes the node stop the build."""
        self._is_cancelled = True
        if self._stream is not None:
            self._stream.close()


def _is_file(entry: ContextEntry) -> bool:
    return stat.S_ISREG(entry.Mode)


def _receive(stream: DaemonStream) -> Iterator[NodeMessage]:
    """Yield messages until the connection ends, or a manager reports in text that it has."""
    buffer = bytearray()
    while data := stream.recv(_CHUNK_BYTES):
        buffer += data
        while len(buffer) >= LENGTH_BYTES:
            end = LENGTH_BYTES + int.from_bytes(buffer[:LENGTH_BYTES])
            if end > MAX_MESSAGE_BYTES:
                return
            if len(buffer) < end:
                break
            try:
                yield _DECODER.decode(buffer[LENGTH_BYTES:end])
            except msgspec.MsgspecError as error:
                raise SkepError(f"unexpected message from the node: {error}") from error
            del buffer[:end]


def _send_start(stream: DaemonStream, start: BuildStart) -> None:
    """Send the first message in parts, each with its own time-out, since it may be large."""
    message = pack_message(start)
    for offset in range(0, len(message), _CHUNK_BYTES):
        stream.sendall(message[offset : offset + _CHUNK_BYTES])


def _send_files(stream: DaemonStream, root: str, files: Sequence[ContextEntry]) -> None:
    """Send files. The node checks their hashes, and so notices one that has changed."""
    pending = bytearray()
    for entry in files:
        for chunk in _read_chunks(root, entry):
            pending += pack_message(FileChunk(chunk))
            if len(pending) >= _CHUNK_BYTES:
                stream.sendall(bytes(pending))
                pending.clear()
    if pending:
        stream.sendall(bytes(pending))


def _read_chunks(root: str, entry: ContextEntry) -> Iterator[bytes]:
    """Yield a file's content up to its listed size, and then an empty chunk."""
    path, remaining_bytes = os.path.join(root, os.fsdecode(entry.Path)), entry.Size
    if not _is_file(entry):  # a link's target may be outside the context
        raise SkepError(f"the node asked for {path}, which is not a file")
    try:
        with open(path, "rb", buffering=0) as file:
            while chunk := file.read(min(remaining_bytes, _CHUNK_BYTES)):
                remaining_bytes -= len(chunk)
                yield chunk
    except OSError as error:
        raise InvalidArgument(f"cannot send {path}: {error.strerror}; deploy again") from error
    yield b""
