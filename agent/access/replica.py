"""A node's copy of the cluster's policy, users and credentials, and the loop that updates it.

The node stores the copy on disk, so it can enforce the policy even when no manager is reachable.
A document that this release cannot decode grants no rights.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar

import msgspec
import structlog

from agent.link.link import Link
from engine.ports.records import RecordChange, Records
from protos import calls
from protos.skep.v1.access_pb2 import AccessConfirmRequest, AccessWatchRequest
from skep.api.access.documents import (
    AUTHORITY_KEY,
    CREDENTIAL_PREFIX,
    EXCLUDED_SCOPES_KEY,
    POLICY_KEY,
    POLICY_WITHOUT_GRANTS,
    USER_PREFIX,
    AccessUpdate,
)
from skep.api.errors import SkepError, Unavailable
from skep.api.types.auth.access import AccessPolicy, Credential, User
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_SAVE_TIMEOUT_S = 2.0
_POLICY_TIMEOUT_S = 120.0
_RetryWrite = Callable[[Callable[[], Awaitable[bool]]], None]


class AccessReplica:
    """The daemon's `AccessSource`. It runs the `on_change` callbacks after each change.

    After a change of the policy, it also awaits `on_policy_change`, before the node confirms it.
    """

    def __init__(self) -> None:
        self.on_change: list[Callable[[], None]] = []
        self.on_policy_change: list[Callable[[], Awaitable[None]]] = []
        self._records: Records | None = None
        self._documents: dict[str, bytes] = {}
        self._unsaved_keys: set[str] = set()
        self._policy: AccessPolicy | None = None
        self._excluded_scopes: frozenset[str] | None = frozenset()
        self._is_current = True
        self._updated = Notifier()

    @property
    def authority(self) -> str:
        """The CA that signs users' certificates, in PEM; "" if there is none."""
        return self._documents.get(AUTHORITY_KEY, b"").decode()

    def get_authority(self) -> str | None:
        """Return the user CA certificate, or None if the cluster has no policy."""
        return None if self._policy is None else self.authority

    def get_policy(self) -> AccessPolicy | None:
        """Return the policy, or None."""
        return self._policy

    def may_run(self, scope: str) -> bool:
        """Return whether the access scope `scope` may run containers and builds on this node."""
        return self._excluded_scopes is not None and scope not in self._excluded_scopes

    def find_credential(self, credential_id: str) -> tuple[Credential, User] | None:
        """Return a credential and its user, or None."""
        credential = self._decode(CREDENTIAL_PREFIX + credential_id, Credential)
        user = None if credential is None else self._decode(USER_PREFIX + credential.UserID, User)
        return None if credential is None or user is None else (credential, user)

    def find_user(self, name: str) -> User | None:
        """Return the user with the given name, or None."""
        users = (self._decode(key, User) for key in self._documents if key.startswith(USER_PREFIX))
        return next((user for user in users if user is not None and user.Name == name), None)

    def mark_outdated(self) -> None:
        """Make `wait_until_current` wait for the next complete update."""
        self._is_current = False

    async def wait_until_current(self) -> None:
        """Wait for a policy that the leader has announced. Errors: Unavailable."""
        if self._is_current:
            return
        try:
            async with asyncio.timeout(_POLICY_TIMEOUT_S):
                await self._updated.wait_for(lambda: self._is_current)
        except TimeoutError as error:
            raise Unavailable(
                "the node has not received the access policy: check its connection to the managers"
            ) from error

    async def load(self, records: Records) -> None:
        """Read the stored copy. Call this before the API starts serving."""
        self._records = records
        if documents := await records.load("access"):
            self._set_documents(documents)
        if documents == {POLICY_KEY: POLICY_WITHOUT_GRANTS}:  # the policy has never arrived
            self.mark_outdated()

    async def set_enabled(self, *, is_enabled: bool) -> None:
        """Enable access control (root only until the policy arrives), or clear the replica."""
        if not is_enabled:
            await self.apply(AccessUpdate(0, is_complete=True, documents={}))
        elif self._policy is None:
            documents = {POLICY_KEY: POLICY_WITHOUT_GRANTS}
            await self.apply(AccessUpdate(0, is_complete=False, documents=documents))

    async def apply(self, update: AccessUpdate) -> bool:
        """Enforce an update, then store it; return whether the disk has it."""
        documents = update.documents
        if update.is_complete:
            documents = dict.fromkeys(self._documents, b"") | documents
        changed = {k: v for k, v in documents.items() if v != self._documents.get(k, b"")}
        if changed:
            self._set_documents(changed)
            self._unsaved_keys.update(changed)
        if update.is_complete:
            self._is_current = True
            self._updated.notify()
        if POLICY_KEY in changed:
            for react in self.on_policy_change:
                await react()
        return await self.save()

    def _set_documents(self, changed: dict[str, bytes]) -> None:
        for key, document in changed.items():
            if document:
                self._documents[key] = document
            else:
                del self._documents[key]
        if POLICY_KEY in changed:
            is_enabled = POLICY_KEY in self._documents
            policy = self._decode(POLICY_KEY, AccessPolicy)
            self._policy = (policy or AccessPolicy()) if is_enabled else None
            log.info("access.policy_changed", is_enabled=is_enabled)
        if EXCLUDED_SCOPES_KEY in changed:
            self._excluded_scopes = self._decode(EXCLUDED_SCOPES_KEY, frozenset[str])
        for notify in self.on_change:
            notify()

    def _decode(self, key: str, kind: type[T]) -> T | None:
        document = self._documents.get(key)
        try:
            return None if document is None else msgspec.json.decode(document, type=kind)
        except msgspec.MsgspecError as error:
            log.warning("access.document_unreadable", key=key, error=str(error))
            return None

    async def save(self) -> bool:
        """Store the documents that the disk lacks; return False if that fails."""
        if not self._unsaved_keys:
            return True
        assert self._records is not None
        changes = [RecordChange("access", k, self._documents.get(k)) for k in self._unsaved_keys]
        try:
            async with asyncio.timeout(_SAVE_TIMEOUT_S):
                await self._records.apply(changes)
        except TimeoutError:  # a hung disk must not hold up the next revocation
            log.warning("access.policy_not_stored", error="the disk does not answer")
            return False
        except SkepError as error:
            log.warning("access.policy_not_stored", error=error.message)
            return False
        # A document that changed during the write remains unsaved.
        self._unsaved_keys -= {c.key for c in changes if c.document == self._documents.get(c.key)}
        return True


class AccessSync:
    """Keeps the replica in sync with the leader.

    Updates are streamed only while the session messages report that the cluster has a policy.
    """

    def __init__(self, replica: AccessReplica) -> None:
        self._replica = replica
        self._is_enabled = False
        self._changed = Notifier()
        self._removals = 0

    async def set_enabled(self, *, is_enabled: bool) -> None:
        """Record whether the cluster has a policy."""
        if self._is_enabled and not is_enabled:
            self._removals += 1
        elif is_enabled and not self._is_enabled:
            self._replica.mark_outdated()
        self._is_enabled = is_enabled
        self._changed.notify()
        await self._replica.set_enabled(is_enabled=is_enabled)

    def start_session(self) -> None:
        """Record that the policy may have changed while the node had no session."""
        if self._is_enabled:
            self._replica.mark_outdated()

    async def save(self) -> bool:
        """Store the documents that the disk lacks; return False if that fails."""
        return await self._replica.save()

    async def run(self, link: Link, retry_write: _RetryWrite) -> None:
        """Apply and confirm updates while the session lasts. Errors: those of the link.

        `retry_write` is given `save` whenever an update could not be stored.
        """
        while True:
            await self._changed.wait_for(lambda: self._is_enabled)
            await self._follow_until_removed(link, retry_write)

    async def _follow_until_removed(self, link: Link, retry_write: _RetryWrite) -> None:
        # Removing the policy clears the replica, so a new policy needs a new stream to resync.
        removals = self._removals

        async def follow() -> None:
            async for update in _watch_updates(link):
                if self._removals != removals:
                    return
                if not await self._replica.apply(update):
                    retry_write(self.save)
                request = AccessConfirmRequest(session_id=link.session_id, sequence=update.sequence)
                await link.call(calls.CONFIRM_ACCESS, request)

        await wait_first(follow(), self._changed.wait_for(lambda: self._removals != removals))


async def _watch_updates(link: Link) -> AsyncIterator[AccessUpdate]:
    """Yield the policy's updates, and reassemble any that span several messages."""
    documents: dict[str, bytes] = {}
    request = AccessWatchRequest(session_id=link.session_id)
    async for message in link.watch(calls.WATCH_ACCESS, request):
        documents.update(message.documents)
        if not message.has_more:
            yield AccessUpdate(message.sequence, message.is_complete, documents)
            documents = {}
