"""Show the history of a secret or config, its uses, and the progress of its rotation."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from manager.raft.proposals import NotLeader
from manager.rollouts.env import RolloutsEnv
from manager.routing.env import ClusterEnv
from manager.secrets.core.expiry import get_expiry
from manager.secrets.core.password_rotation import list_carrying_secrets
from manager.secrets.core.progress import assess_rotation
from manager.secrets.core.requests import assess_requests
from manager.secrets.core.revocations import (
    list_revocations,
)
from manager.secrets.core.sync_problems import describe_current_problem
from manager.secrets.core.usage import collect_label_uses, list_consumers, list_uses
from manager.secrets.core.versions import list_retaining_referrers
from manager.secrets.kinds import SecretOrConfigKind
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import (
    T,
    get_last_number,
    get_original_name,
    is_older_version,
    list_versions,
)
from manager.state.refs import resolve
from skep.api.types.deploys.contents import HistoryEntry, RotationErrors, RotationStatus, VersionUse
from skep.process.times import to_api_time

_NAMES_PER_YIELD: Final = 50


def list_history(env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str) -> list[HistoryEntry]:
    """Return the version history, newest first. Errors: a NotFound subclass, AmbiguousRef."""
    view = env.store.view()
    versions = resolve_versions(view, kind, ref)
    label_uses = collect_label_uses(view)
    consumers = {version.id: list_consumers(view, version.id, label_uses) for version in versions}
    entries = []
    for version in versions:
        expiry = get_expiry(version)
        entries += [
            HistoryEntry(
                Version=record.number,
                ID=version.id,
                CreatedAt=to_api_time(record.created_ns),
                ExpiresAt="" if expiry is None else to_api_time(expiry.end_ns),
                Author=record.author,
                Cause=record.cause,
                RestoredVersion=record.restored_number,
            )
            for record in version.records
        ]
        entries[-1] = replace(
            entries[-1],
            IsCurrent=not is_older_version(version),
            SyncProblem=describe_current_problem(view, version),
            UsedBy=sorted(consumers[version.id]),
            KeptFor=[
                n
                for n in list_retaining_referrers(view, version.id)
                if n not in consumers[version.id]
            ],
        )
    if isinstance(newest := versions[-1], Secret):
        entries += _list_revoked_entries(view, newest, {entry.Version for entry in entries})
    return sorted(entries, key=lambda entry: -entry.Version)


def _list_revoked_entries(view: View, secret: Secret, numbers: set[int]) -> list[HistoryEntry]:
    return [
        HistoryEntry(
            Version=record.number,
            ID=revocation.id,
            CreatedAt=to_api_time(record.created_ns),
            Author=record.author,
            Cause=record.cause,
            RestoredVersion=record.restored_number,
            IsRevoked=True,
        )
        for revocation in list_revocations(view, get_owner(secret))
        if revocation.name == get_original_name(secret)
        for record in revocation.records
        # A new secret with the name of a removed one counts from 1 again.
        if record.number not in numbers and record.number <= get_last_number([secret])
    ]


def list_usage(env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str) -> list[VersionUse]:
    """Return the uses of every version of `ref`. Errors: a NotFound subclass, AmbiguousRef."""
    view = env.store.view()
    return list_uses(view, resolve_versions(view, kind, ref), collect_label_uses(view))


async def list_all_usage(env: ClusterEnv, kind: SecretOrConfigKind[T]) -> list[VersionUse]:
    """Return the uses of all secrets or all configs, by name."""
    view = env.store.view()
    rows, label_uses = view.rows(kind.table), collect_label_uses(view)
    names = {get_original_name(version) for version in rows.scan() if not kind.is_hidden(version)}
    uses: list[VersionUse] = []
    for count, name in enumerate(sorted(names), 1):
        uses += list_uses(view, list_versions(rows, name), label_uses)
        if count % _NAMES_PER_YIELD == 0:
            await asyncio.sleep(0)
    return uses


def inspect_rotation(
    view: View, kind: SecretOrConfigKind[T], ref: str, now_ns: int
) -> RotationStatus:
    """Return the progress of a rotation. Errors: a NotFound subclass, AmbiguousRef."""
    version = resolve(kind.table, view.rows(kind.table), ref)
    return _assess(view, version, {other.id for other in resolve_versions(view, kind, ref)}, now_ns)


def _assess(view: View, version: Secret | Config, all_ids: set[str], now_ns: int) -> RotationStatus:
    carriers = list_carrying_secrets(view, version)
    version_ids = [version.id, *(secret.id for secret in carriers)]
    other_ids = all_ids | {v.id for s in carriers for v in list_versions(view.secrets, s.spec.Name)}
    return RotationStatus(
        IsCurrent=not is_older_version(version),
        Services=assess_rotation(view, version_ids, other_ids - {*version_ids}, now_ns),
    )


def inspect_errors(env: RolloutsEnv, kind: SecretOrConfigKind[T], ref: str) -> RotationErrors:
    """Return the errors since a rotation. Errors: a NotFound subclass, AmbiguousRef, NotLeader."""
    if (verdicts := env.traffic_verdicts()) is None:
        raise NotLeader
    view = env.store.view()
    version = resolve(kind.table, view.rows(kind.table), ref)
    return assess_requests(view, version, verdicts, env.store.now_ns())


def resolve_versions(view: View | Transaction, kind: SecretOrConfigKind[T], ref: str) -> list[T]:
    """Return all versions of a secret or config, even if its current version has been removed."""
    rows = view.rows(kind.table)
    if rows.find(name=ref) is None and (older := list_versions(rows, ref)):
        return older
    return list_versions(rows, get_original_name(resolve(kind.table, rows, ref)))
