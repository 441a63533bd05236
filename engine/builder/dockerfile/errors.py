"""Build errors that point to lines of the Dockerfile."""

from __future__ import annotations

from collections.abc import Sequence

from engine.builder.dockerfile.instructions import LineRange
from skep.api.errors import InvalidArgument, NotFound


class DockerfileError(InvalidArgument):
    """The Dockerfile is invalid, or one of its steps failed.

    `filename` and `source` identify the file; clients print its `lines` below the message.
    """

    def __init__(
        self, message: str, filename: str = "", source: bytes = b"", lines: Sequence[LineRange] = ()
    ) -> None:
        super().__init__(message)
        self.filename = filename
        self.source = source
        self.lines = tuple(lines)


class StepFailed(DockerfileError):
    """The command of a RUN exited with a non-zero code."""

    def __init__(
        self,
        message: str,
        exit_code: int,
        filename: str = "",
        source: bytes = b"",
        lines: Sequence[LineRange] = (),
    ) -> None:
        super().__init__(message, filename, source, lines)
        self.exit_code = exit_code


class NoSuchSource(NotFound):
    """A source path of COPY, ADD or a mount does not exist; `path` is absolute."""

    def __init__(self, path: str) -> None:
        super().__init__(f'"{path}": not found')
