"""Requests for backups of volumes, and for checks of repositories. Not in Docker's API."""

from __future__ import annotations

from msgspec import Struct, field


class BackupRequest(Struct, frozen=True, kw_only=True):
    """The volumes to back up. With `AcceptSize`, a backup that has shrunk counts as full."""

    Volumes: list[str] = field(default_factory=list)
    AcceptSize: bool = False


class TrialRequest(Struct, frozen=True, kw_only=True):
    """The volume whose last backup a trial restore is to prove."""

    Volume: str = ""


class CheckRequest(Struct, frozen=True, kw_only=True):
    """A check of the repository in the secret `Repository`; if that is empty, of all in use.

    ReadAllData:  read all data back, not only the next part.
    Prune:        first delete the snapshots that have expired.
    """

    Repository: str = ""
    ReadAllData: bool = False
    Prune: bool = False


class ResetRequest(Struct, frozen=True, kw_only=True):
    """The secret of the repository to forget."""

    Repository: str = ""


class ResetResponse(Struct, frozen=True, kw_only=True):
    """The volumes whose last backup was in the repository."""

    Volumes: list[str] = field(default_factory=list)
