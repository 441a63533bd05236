"""Per-request store wrappers, which audit changes and enforce the caller's permissions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

import structlog
from fastapi import Request

from manager.access.admission.changes import admit_changes
from manager.access.core.audit_states import describe_writes
from manager.access.core.delegation import run_without_lockout
from manager.access.core.view import ScopedView, Stacks, hide_service_names
from manager.raft.proposals import OutcomeUnknown
from manager.routing.env import ClusterEnv
from manager.state.core.command import Difference
from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.table_types import T, Table
from manager.state.core.tables import CONFIGS, SECRETS, SYNC_PROBLEMS
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from manager.state.queries.compatibility import is_change_disabled
from skep.api.access.identity import UserIdentity, identify
from skep.api.access.operation import AccessLevel, Operation, Resource
from skep.api.access.principal import PrincipalKind
from skep.api.access.request import AccessRequest, AuditAnnotations, ObjectChange
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.behavior_changes.v0_4 import LOCKOUTS
from skep.api.errors import SkepError
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.principals import get_access_request, get_annotations, get_operation, get_rights
from skep.api.http.query import Arguments, parse_pairs
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

R = TypeVar("R")

Check = Callable[[Transaction, Change[Any]], Any]
"""Runs a change, and returns its result. Raises if the resulting state is not allowed."""
E = TypeVar("E", bound=ClusterEnv)

FORCE_QUERY = {"force": (bool, "Proceed even if the sender is no administrator afterwards.")}
"""Query parameter of the routes that change users, credentials, grants or the policy."""

_SENSITIVE_TABLES: Final[tuple[tuple[Table[Any], Resource], ...]] = (
    (SECRETS, "secret"),
    (SYNC_PROBLEMS, "secret"),
    (CONFIGS, "config"),
)
"""Tables that always require their own list permission, even in the cluster overview."""

_MAX_WRITES_ON_EVENT_LOOP: Final = 8


class _StoreWrapper:
    """Base class that delegates the read methods to another `Store`."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def now_ns(self) -> int:
        """Return the current time, as used to timestamp changes."""
        return self._store.now_ns()

    def view(self) -> View:
        """Return the current state."""
        return self._store.view()

    async def read_current(self) -> View:
        """Return a view that includes all acknowledged changes."""
        await self._store.read_current()
        return self.view()

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's states from `version` until now."""
        return self._store.states_since(table, object_id, version)


class CheckedStore(_StoreWrapper):
    """A `Store` whose changes run inside `check`, which may reject them."""

    def __init__(self, store: Store, check: Check) -> None:
        super().__init__(store)
        self._check = check

    async def dry_run(self, change: Change[R]) -> R:
        """Run and check a change without committing it."""
        return await self._store.dry_run(self._with_check(change))

    async def update(self, change: Change[R]) -> R:
        """Run, check and commit a change."""
        return await self._store.update(self._with_check(change))

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run, check and commit many changes."""
        return await self._store.batch(map(self._with_check, changes))

    def _with_check(self, change: Change[R]) -> Change[R]:
        return lambda tx: self._check(tx, change)


def build_request_env(env: ClusterEnv, request: Request) -> ClusterEnv:
    """Wrap the store for a request, to audit writes and to enforce rights or prevent lockout."""
    if (annotations := get_annotations(request.scope)) is not None:
        # Make this the innermost wrapper, so that only changes that pass admission are audited.
        env = replace(env, store=AuditedStore(env.store, annotations))
    access = get_access_request(request.scope)
    if access is None or _is_stack_scoped(access.operation):
        return restrict(env, request)
    return _guard_against_lockout(env, request, access)


def restrict_env(env: E, rights: Rights, operation: Operation) -> E:
    """Return the environment in which a restricted user's request runs.

    A read sees only the stacks in which the user may perform the operation. A write sees all
    objects, since it must detect name and port conflicts.
    """
    store = ScopedStore(env.store, rights, operation)
    return replace(env, store=store, rights=rights)


class ScopedStore(CheckedStore):
    """A `Store` that filters reads and authorizes writes according to a user's `rights`."""

    def __init__(self, store: Store, rights: Rights, operation: Operation) -> None:
        super().__init__(store, self._admit)
        self._rights = rights
        self._operation = operation

    def view(self) -> View:
        """Return the visible part of the current state."""
        view, rights, operation = self._store.view(), self._rights, self._operation
        if operation.method != "GET":
            return view
        stacks = rights.get_stacks(operation.action, operation.resource)
        stacks_by_kind = {
            table.kind: _intersect(stacks, rights.get_stacks("list", kind))
            for table, kind in _SENSITIVE_TABLES
            if kind != operation.resource
        }
        by_name = rights.scopes.by_name
        scopes = [by_name[name] for name in rights.by_scope]
        return ScopedView(view.state, stacks, scopes, stacks_by_kind)

    def _admit(self, tx: Transaction, change: Change[R]) -> R:
        try:
            result = change(tx)
        except SkepError as error:
            error.message = hide_service_names(error.message, tx, self._rights)
            raise
        admit_changes(tx, self._rights)
        return result


def _intersect(
    first: frozenset[str] | Unrestricted, second: frozenset[str] | Unrestricted
) -> Stacks:
    if first is UNRESTRICTED:
        return second
    return first if second is UNRESTRICTED else first & second


def _guard_against_lockout(env: ClusterEnv, request: Request, access: AccessRequest) -> ClusterEnv:
    """Return an environment in which an administrator's writes cannot lock that user out."""
    operation, principal = access.operation, access.principal
    if (
        operation.method == "GET"
        or operation.level is AccessLevel.PUBLIC
        or operation.name == "Logout"
    ):
        return env
    enforcer: PolicyEnforcer = request.app.state.enforcer
    if (
        access.rights is not UNRESTRICTED
        or enforcer.is_exempt(principal)
        or principal.role  # a per-task API socket gets its role from the service's label
        or Arguments(parse_pairs(access.query)).strict_boolean("force")
    ):
        return env
    checks_only_grants = is_change_disabled(env.store.view(), LOCKOUTS)
    if checks_only_grants and operation.name not in ("AccessPolicyApply", "GrantDelete"):
        return env
    if principal.kind is PrincipalKind.UNVERIFIED:  # relayed by an older daemon; matches no grant
        identity = UserIdentity(f"unverified {principal.name}")
    else:
        identity = identify(principal, enforcer.source, env.store.now_ns() / SECOND_NS)
    has_logged_in = bool(principal.credential_id) and not checks_only_grants
    check = partial(run_without_lockout, identity=identity, has_logged_in=has_logged_in)
    return replace(env, store=CheckedStore(env.store, check))


def restrict(env: E, request: Request) -> E:
    """Return `env` limited to the caller's permissions, or unchanged if they are unrestricted."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    return restrict_env(env, rights, get_operation(request.scope))


def _is_stack_scoped(operation: Operation) -> bool:
    """Return whether an operation is authorized per stack.

    Others, such as logins and grant changes, are authorized by their own routes.
    """
    is_open = operation.level in (AccessLevel.PUBLIC, AccessLevel.SELF)
    return not is_open and operation.resource not in ("access", "audit")


class AuditedStore(_StoreWrapper):
    """A `Store` that adds each committed change to a request's audit record."""

    def __init__(self, store: Store, annotations: AuditAnnotations) -> None:
        super().__init__(store)
        self._annotations = annotations

    async def dry_run(self, change: Change[R]) -> R:
        """Run a change, and neither commit nor record it."""
        return await self._store.dry_run(change)

    async def update(self, change: Change[R]) -> R:
        """Run, commit and record a change."""
        with self._collect() as writes:
            result = await self._store.update(_with_capture(change, writes))
            await self._record(writes)
        return result

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run, commit and record many changes."""
        with self._collect() as writes:
            results = await self._store.batch(_with_capture(change, writes) for change in changes)
            await self._record(writes)
        return results

    @contextmanager
    def _collect(self) -> Iterator[list[Difference]]:
        writes: list[Difference] = []
        try:
            yield writes
        except (OutcomeUnknown, asyncio.CancelledError):  # the change may have been committed
            self._annotations.changes += _describe(self.view(), writes)
            raise

    async def _record(self, writes: list[Difference]) -> None:
        if len(writes) <= _MAX_WRITES_ON_EVENT_LOOP:
            changes = _describe(self.view(), writes)
        else:
            changes = await asyncio.to_thread(_describe, self.view(), writes)
        self._annotations.changes += changes


def _describe(view: View, writes: list[Difference]) -> list[ObjectChange]:
    try:
        return describe_writes(view, writes)
    except Exception:  # the change is already committed, so do not fail the request
        log.exception("audit.change_not_described")
        return []


def _with_capture(change: Change[R], writes: list[Difference]) -> Change[R]:
    def run(tx: Transaction) -> R:
        result = change(tx)
        writes.extend(tx.changes())
        return result

    return run
