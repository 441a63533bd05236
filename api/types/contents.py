"""Request and response types for rotating secrets and configs."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class Cause(StrEnum):
    """Why a version was made. Versions that release 0.2 made have the cause `unknown`."""

    CREATED = "created"
    ROTATED = "rotated"
    ROLLBACK = "rollback"
    STACK_DEPLOY = "stack deploy"
    GENERATED = "generated"
    SYNCED = "synced"
    RENEWED = "renewed"
    UNKNOWN = "unknown"


class ContentVersion(Struct, frozen=True, kw_only=True):
    """The body of a rotate request: the new version's data, base64-encoded in JSON.

    Without Data, the secret's source supplies the value.
    """

    Data: bytes | None = None


class RotateResponse(Struct, frozen=True, kw_only=True):
    """The id and number of the newest version, and the services that are updated to it.

    Jobs: the job services among Services, which use the new version from their next task on.
    Unchanged: the newest version already had this content.
    """

    ID: str
    Version: int = 0
    Services: list[str]
    Jobs: list[str] = []
    Unchanged: bool = False
    Warnings: list[str] = []
