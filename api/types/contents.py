"""New versions of secrets and configs."""

from __future__ import annotations

from msgspec import Struct


class ContentVersion(Struct, frozen=True, kw_only=True):
    """The content of a new version; base64 in JSON."""

    Data: bytes


class RotateResponse(Struct, frozen=True, kw_only=True):
    """The id of the newest version, and the services that are updated to it.

    Jobs: the services among them that use it from their next task on. Unchanged: the newest version
    already had this content.
    """

    ID: str
    Services: list[str]
    Jobs: list[str] = []
    Unchanged: bool = False
    Warnings: list[str] = []
