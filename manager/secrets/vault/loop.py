"""The leader's loop that polls Vault for synced secrets."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import structlog

from manager.loops.controller import NEVER, isolate, run_controller
from manager.secrets.core.sync_problems import format_problem_id
from manager.secrets.vault.core.groups import (
    SyncGroup,
    compute_first_read_s,
    compute_next_read_s,
    is_current_synced,
    parse_member,
)
from manager.secrets.vault.core.plan import SyncMember, SyncPlan, plan_sync
from manager.secrets.vault.core.problems import (
    SERVER_PROBLEM_ID,
    Problems,
    describe_outage,
    describe_problems,
    list_synced_secrets,
    select_changed,
    store_problems,
)
from manager.secrets.vault.reader import FieldSource, VaultReadResult
from manager.secrets.vault.sync import SyncOutdated, apply_plan, load_members
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.core.watch import WatchFilter
from manager.state.queries.secret_versions import get_original_name
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import SkepError, Unavailable
from skep.process.clock import Clock
from skep.vault.core.sources import VaultSource, is_synced
from skep.vault.errors import VaultError, VaultSealed, VaultUnavailable, VaultUnreachable

log = structlog.get_logger(__name__)

_MAX_CONCURRENT_READS: Final = 8
_STATIC_ROLE_SEGMENT: Final = "/static-cred"


@dataclass(slots=True)
class _Poller:
    """The polling task of one `SyncGroup`, and the Vault source of each secret, by name."""

    sources: dict[str, VaultSource] = field(default_factory=dict)
    task: asyncio.Task[None] | None = None


class SyncLoop:
    """Runs a polling task per group of secrets with the same path, restarting it if they change."""

    def __init__(self, store: ReplicatedStore, clock: Clock, vault: FieldSource) -> None:
        self._store = store
        self._clock = clock
        self._vault = vault
        self._reads = asyncio.Semaphore(_MAX_CONCURRENT_READS)
        self._tasks = asyncio.TaskGroup()
        self._pollers: dict[SyncGroup, _Poller] = {}
        self._groups: dict[str, SyncGroup] = {}
        self._changed_names: set[str] = set()
        self._response_count = 0

    async def run(self) -> None:
        """Sync secrets until cancelled. Call this once."""
        synced = WatchFilter(SECRETS, where=lambda secret: is_synced(secret.spec))
        async with self._tasks:
            await run_controller(self, self._store, self._clock, synced)

    def resync(self, view: View) -> None:
        """Enqueue every currently or previously synced secret."""
        self._changed_names.update(
            self._groups,
            (secret.spec.Name for secret in list_synced_secrets(view)),
            (problem.secret_name for problem in view.sync_problems),
        )

    def on_event(self, event: StoreEvent) -> None:
        """Remember the name of a changed secret."""
        self._changed_names.add(get_original_name(event.object))

    async def reconcile(self) -> float:
        """Start and stop polling tasks, and remove the problems of removed secrets."""
        names, self._changed_names = self._changed_names, set()
        view = self._store.view()
        changed_groups: set[SyncGroup] = set()
        for name in names:
            with isolate("secret", name):
                changed_groups.update(self._update_member(view, name))
        for group in sorted(changed_groups):
            self._restart(view, group)
        stale_problem_ids = [format_problem_id(name) for name in names if name not in self._groups]
        stale_problem_ids += [] if self._groups else [SERVER_PROBLEM_ID]
        with suppress(Unavailable):  # the next leader removes them
            await self._store_problems(dict.fromkeys(stale_problem_ids))
        return NEVER

    def _update_member(self, view: View, name: str) -> list[SyncGroup]:
        """Move a secret into its current group; return the groups that have changed."""
        secret = view.secrets.find(name=name)  # the lookup is case-insensitive
        new = None
        if secret is not None and secret.spec.Name == name and is_current_synced(secret):
            new = parse_member(secret)
        changed = []
        if old_group := self._groups.get(name):
            if new == (old_group, self._pollers[old_group].sources[name]):
                return []
            del self._groups[name], self._pollers[old_group].sources[name]
            changed.append(old_group)
        if new is not None:
            group, source = new
            self._groups[name] = group
            self._pollers.setdefault(group, _Poller()).sources[name] = source
            changed.append(group)
        return changed

    def _restart(self, view: View, group: SyncGroup) -> None:
        poller = self._pollers[group]
        if poller.task is not None:
            poller.task.cancel()
        if not poller.sources:
            del self._pollers[group]
            return
        # Read immediately if the group has changed (a new member may have a newer value than the
        # others) or has a recorded problem.
        is_urgent = poller.task is not None or any(
            format_problem_id(name) in view.sync_problems for name in poller.sources
        )
        poller.task = self._tasks.create_task(self._poll(group, dict(poller.sources), is_urgent))

    async def _poll(
        self, group: SyncGroup, sources: dict[str, VaultSource], is_urgent: bool
    ) -> None:
        interval_s = min(source.interval_s for source in sources.values())
        now_s, failures = self._clock.now_s(), 0
        # Read static roles immediately: they may rotate before the initial delay ends.
        is_urgent = is_urgent or _STATIC_ROLE_SEGMENT in group.path
        due_s = now_s if is_urgent else compute_first_read_s(group, now_s, interval_s)
        while True:
            await self._clock.sleep(due_s - self._clock.now_s())
            async with self._reads:
                started_s, is_success, reread_s = self._clock.now_s(), False, math.inf
                members = load_members(self._store.view(), sources)
                # Ignore a lost quorum: the failure could not be recorded anyway.
                with suppress(Unavailable), isolate("secret", min(sources)):
                    if result := await self._read(group, members, is_retry=failures > 0):
                        reread_s = result.reread_s
                        is_success = await self._sync(members, result)
            failures = 0 if is_success else failures + 1
            due_s = min(compute_next_read_s(started_s, interval_s, failures), started_s + reread_s)

    async def _read(
        self, group: SyncGroup, members: Sequence[SyncMember], *, is_retry: bool
    ) -> VaultReadResult | None:
        """Read a group's path; on failure, record the problem and return None."""
        response_count = self._response_count
        try:
            result = await self._vault.read(*group, is_polling=True)
        except (VaultError, InvalidSpec) as error:
            if isinstance(error, VaultUnavailable) and not is_retry:
                return None  # a single failure may be transient, so retry before reporting it
            is_outage = isinstance(error, VaultSealed | VaultUnreachable | InvalidSpec)
            if is_outage and response_count == self._response_count:
                await self._store_problems(describe_outage(_format_reason(error)))
            else:
                await self._record_failure(members, error)
            return None
        self._response_count += 1
        return result

    async def _sync(self, members: Sequence[SyncMember], result: VaultReadResult) -> bool:
        """Store the result of a read; return whether the sync succeeded."""
        plan = plan_sync(self._store.view(), members, result.fields, keeps_rollbacks=True)
        if plan.values:
            return await self._store_versions(members, plan)
        await self._store_problems(describe_problems((secret for secret, _ in members), plan))
        return not plan.failures

    async def _store_versions(self, members: Sequence[SyncMember], plan: SyncPlan) -> bool:
        try:
            await self._store.update(lambda tx: apply_plan(tx, members, plan, SYSTEM.author))
        except (SyncOutdated, Unavailable):
            return False
        except SkepError as error:  # a service or a label cannot use the value
            await self._record_failure(members, error)
            return False
        log.info("secret.synced", names=sorted(plan.values))
        return True

    async def _record_failure(self, members: Sequence[SyncMember], error: SkepError) -> None:
        secrets = [secret for secret, _ in members]
        plan = SyncPlan(failures={secret.spec.Name: _format_reason(error) for secret in secrets})
        await self._store_problems(describe_problems(secrets, plan))

    async def _store_problems(self, problems: Problems) -> None:
        changed = select_changed(self._store.view(), problems)
        if not changed:
            return
        stored = await self._store.update(lambda tx: store_problems(tx, changed))
        for problem_id, problem in stored.items():
            if problem is None:
                log.info("secret.sync_resumed", subject=problem_id)
            else:
                log.warning("secret.not_synced", subject=problem_id, reason=problem.reason)


def _format_reason(error: SkepError) -> str:
    return error.reason if isinstance(error, InvalidSpec) else error.message
