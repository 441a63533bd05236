"""The error for compose files that cannot be deployed."""

from __future__ import annotations

from skep.api.errors import InvalidArgument


class ComposeError(InvalidArgument):
    """The files are invalid. The message has one line for each problem: `FILE:LINE: KEY: text`."""
