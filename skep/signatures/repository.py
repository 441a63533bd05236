"""The interface through which signatures are read from a registry."""

from __future__ import annotations

from typing import NamedTuple, Protocol


class Document(NamedTuple):
    """A response of the registry; `link` is its Link header, which names the next page."""

    body: bytes
    link: str = ""


class Repository(Protocol):
    """One repository of a registry."""

    async def read(self, path: str, *, accept: str, max_bytes: int) -> Document | None:
        """Get a path below `/v2/NAME/`; return None if the registry does not have it.

        A longer body may be cut off at any point after `max_bytes` + 1 bytes. The caller detects
        the excess, and checks digests.
        Errors:  SkepError, for every failure of the registry or the network.
        """
