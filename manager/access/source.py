"""Enforce the access policy on a manager, reading it from the local store."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from manager.access.targets import find_owner
from manager.raft.proposals import NotDone, OutcomeUnknown
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import ACCESS_SETTINGS, CREDENTIALS, USERS
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.queries.scopes import get_access_policy
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.control import AccessControl
from skep.api.access.request import AccessRequest, OwnedObject
from skep.api.audit.recorder import MANAGER, AuditEnv, AuditRecorder
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.types.auth.access import AccessPolicy, Credential, User

ACCESS_CHANGES: Final = (WatchFilter(ACCESS_SETTINGS), WatchFilter(USERS), WatchFilter(CREDENTIALS))


class StoreAccessSource:
    """The `AccessSource` of a manager. It is empty until the manager has opened its store."""

    def __init__(self) -> None:
        self.store: ReplicatedStore | None = None
        self._policy: AccessPolicy | None = None
        self._policy_version = -1

    def get_policy(self) -> AccessPolicy | None:
        """Return the policy, or None. It is cached, since each request reads it repeatedly."""
        if self.store is not None and self.store.version != self._policy_version:
            view = self.store.view()
            self._policy, self._policy_version = get_access_policy(view), view.version
        return self._policy

    def get_authority(self) -> str | None:
        """Return the users' CA in PEM; "" before the first login, and None without a policy."""
        if self.store is None or self.get_policy() is None:
            return None
        return self.store.view().access_settings.require(ACCESS_SETTINGS_ID).authority_certificate

    def find_credential(self, credential_id: str) -> tuple[Credential, User] | None:
        """Return a credential and its user, or None."""
        if self.store is None:
            return None
        view = self.store.view()
        stored = view.credentials.get(credential_id)
        owner = None if stored is None else view.users.get(stored.credential.UserID)
        return None if stored is None or owner is None else (stored.credential, owner.user)

    def find_user(self, name: str) -> User | None:
        """Return the user with the given name, or None."""
        stored = None if self.store is None else self.store.view().users.find(name=name)
        return None if stored is None else stored.user

    def find_owner(self, request: AccessRequest) -> OwnedObject:
        """Return the object that a request's path names. Errors: NotFound."""
        assert self.store is not None
        return find_owner(self.store.view(), request)


@dataclass(frozen=True, slots=True)
class ManagerAccess:
    """A manager's access control components."""

    source: StoreAccessSource
    enforcer: PolicyEnforcer
    recorder: AuditRecorder
    control: AccessControl

    @staticmethod
    def create(audit_dir: Path, control: AccessControl | None = None) -> ManagerAccess:
        """Create the policy enforcer and audit recorder. `control` overrides the default check."""
        source = StoreAccessSource()
        enforcer = PolicyEnforcer(source, source.find_owner)
        audit_env = AuditEnv(
            directory=audit_dir,
            process=MANAGER,
            source=source,
            find_owner=source.find_owner,
            retried_errors=(NotDone,),
            unknown_errors=(OutcomeUnknown,),
        )
        recorder = AuditRecorder(audit_env)
        return ManagerAccess(
            source, enforcer, recorder, control or AccessControl(enforcer, recorder)
        )


async def follow_access_changes(
    store: ReplicatedStore, enforcer: PolicyEnforcer, persist_commit_index: Callable[[], None]
) -> None:
    """Watch access changes until cancelled, and close the streams of callers who lose access.

    Raft normally persists the commit index only when it appends the next entry. Calling
    `persist_commit_index` ensures that a manager that restarts with no leader sees the last change.
    """
    while True:
        with store.watch(*ACCESS_CHANGES) as changes, suppress(LaggedBehind):
            enforcer.end_revoked_streams()
            async for _ in changes:
                enforcer.end_revoked_streams()
                persist_commit_index()
        persist_commit_index()
