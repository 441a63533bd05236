"""Request and response types for rotating secrets and configs."""

from __future__ import annotations

from msgspec import Struct


class ContentVersion(Struct, frozen=True, kw_only=True):
    """The body of a rotate request: the new version's data, base64-encoded in JSON."""

    Data: bytes


class RotateResponse(Struct, frozen=True, kw_only=True):
    """The id of the newest version, and the services that are updated to it.

    Jobs: the job services among Services, which use the new version from their next task on.
    Unchanged: the newest version already had this content.
    """

    ID: str
    Services: list[str]
    Jobs: list[str] = []
    Unchanged: bool = False
    Warnings: list[str] = []
