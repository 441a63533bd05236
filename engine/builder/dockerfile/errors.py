"""Errors that name their place in the Dockerfile."""

from __future__ import annotations

from collections.abc import Sequence

from api.errors import InvalidArgument, NotFound
from engine.builder.dockerfile.instructions import LineRange


class DockerfileError(InvalidArgument):
    """Something in the Dockerfile is wrong, or a step that it describes failed.

    `filename` and `source` are those of the file; clients show `lines` of it under the message.
    """

    def __init__(
        self, message: str, filename: str = "", source: bytes = b"", lines: Sequence[LineRange] = ()
    ) -> None:
        super().__init__(message)
        self.filename = filename
        self.source = source
        self.lines = tuple(lines)


class StepFailed(DockerfileError):
    """The command of a RUN ended with another exit code than 0."""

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
    """A step reads a path that its source does not have; `path` is absolute."""

    def __init__(self, path: str) -> None:
        super().__init__(f'"{path}": not found')
