"""Revoke the leases that are left when a node leaves its swarm."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import aclosing, suppress
from typing import Final

import structlog

from agent.ports.credential_files import CredentialFiles
from agent.secrets.leases.core.lease import Lease
from agent.secrets.leases.task_leases import decode_leases
from agent.secrets.leases.vault_pool import VaultPool
from skep.vault.errors import VaultDenied, VaultError

log = structlog.get_logger(__name__)

_TIMEOUT_S: Final = 5.0


async def revoke_all(files: CredentialFiles, entries: Iterable[str]) -> None:
    """Try once to revoke the leases in these entries. The others expire by their TTL."""
    leases = [lease for entry in entries for lease in decode_leases(await files.read(entry))]
    async with aclosing(VaultPool()) as pool, asyncio.TaskGroup() as group:
        for lease in leases:
            if lease.token:
                group.create_task(_revoke(pool, lease))


async def _revoke(pool: VaultPool, lease: Lease) -> None:
    try:
        with suppress(VaultDenied):  # the token is already invalid
            async with asyncio.timeout(_TIMEOUT_S):
                await pool.connect(lease.vault).revoke_self(lease.token)
    except (VaultError, TimeoutError) as error:
        log.warning("lease.not_revoked", path=lease.request.path, error=str(error) or "timed out")
