"""Errors that the engine catches and handles specially, in addition to reporting them."""

from __future__ import annotations

from skep.api.errors import InvalidArgument


class RuntimeFailed(InvalidArgument):
    """The OCI runtime failed to create or start a process.

    `exit_code` follows Docker: 126 if the command cannot be executed, 127 if it does not exist, and
    128 otherwise.
    """

    def __init__(self, message: str, exit_code: int = 128) -> None:
        super().__init__(message)
        self.exit_code = exit_code
