"""Stream the access policy, users and credentials to the nodes, and await their confirmation.

The leader sends the state as *documents*: encoded objects, each under its own key. Each node also
receives its *excluded scopes*: the scopes that are not allowed to use that node.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.access.source import ACCESS_CHANGES
from manager.dispatcher.agent_sessions import AgentSessions
from manager.loops.controller import wait_for_object
from manager.reporting.finding import join_names
from manager.routing.env import ClusterEnv
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.errors import LaggedBehind
from manager.state.core.query import View
from manager.state.core.tables import ACCESS_SETTINGS, NODES
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import AccessSettings, StoredCredential, StoredUser
from manager.state.objects.node import Node
from manager.state.queries.scopes import get_access_policy
from manager.state.replicated_store import ReplicatedStore, StoreWatch
from manager.trust.core.checks import list_outdated_nodes
from skep.api.access.documents import (
    AUTHORITY_KEY,
    CREDENTIAL_PREFIX,
    EXCLUDED_SCOPES_KEY,
    POLICY_KEY,
    POLICY_WITHOUT_GRANTS,
    USER_PREFIX,
    AccessUpdate,
)
from skep.api.errors import SkepError
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.nodes import NodeState, has_engine
from skep.process.notifier import Notifier

_CONFIRM_TIMEOUT_S: Final = 2.0
AccessObject = AccessSettings | StoredUser | StoredCredential


@dataclass(slots=True, eq=False)
class _Subscriber:
    """A node's stream. Changes coalesce in `pending`, which bounds a slow node's backlog."""

    needs_snapshot: bool = True
    has_node_changed: bool = False
    pending: dict[str, bytes] = field(default_factory=dict)
    excluded_scopes: bytes = b""
    confirmed_sequence: int = -1
    error: SkepError | None = None
    wakeup: Notifier = field(default_factory=Notifier)

    def has_work(self) -> bool:
        return bool(self.needs_snapshot or self.has_node_changed or self.pending or self.error)

    def close(self, error: SkepError) -> None:
        self.error = error
        self.wakeup.notify()


class AccessFeed:
    """Sends each node a full snapshot, then incremental changes, and tracks confirmations."""

    def __init__(self, store: ReplicatedStore, sessions: AgentSessions) -> None:
        self._store = store
        self._sessions = sessions
        self._subscribers: dict[str, _Subscriber] = {}
        self._progress = Notifier()
        self._changes: StoreWatch | None = None
        self._documents: dict[str, bytes] = {}
        self._sequence = 0

    async def run(self) -> None:
        """Wait for the first policy, then publish changes until cancelled."""
        await wait_for_object(self._store, ACCESS_SETTINGS, lambda _: True)
        try:
            while True:
                changes = self._catch_up()
                with suppress(LaggedBehind):
                    self._publish(await anext(changes))
        finally:
            if self._changes is not None:
                self._changes.close()

    async def watch(self, node_id: str, session_id: str) -> AsyncGenerator[AccessUpdate, None]:
        """Yield a node's updates while its session lasts. Errors: NoSession, NotLeader."""
        subscriber = _Subscriber()
        self._sessions.attach(node_id, session_id, subscriber.close)
        self._catch_up()
        self._subscribers[node_id] = subscriber
        try:
            while True:
                await subscriber.wakeup.wait_for(subscriber.has_work)
                if subscriber.error is not None:
                    raise subscriber.error
                if (update := self._take_update(node_id, subscriber)).documents:
                    yield update
        finally:
            if self._subscribers.get(node_id) is subscriber:
                del self._subscribers[node_id]
                self._progress.notify()

    def confirm(self, node_id: str, session_id: str, sequence: int) -> None:
        """Record that a node enforces everything up to `sequence`. Errors: NoSession."""
        self._sessions.attach(node_id, session_id)
        if (subscriber := self._subscribers.get(node_id)) is not None:
            subscriber.confirmed_sequence = sequence
            self._progress.notify()

    async def wait_confirmed(self, node_ids: Collection[str], timeout_s: float) -> list[str]:
        """Wait for nodes to enforce the current state; return the ids of any that time out."""
        self._catch_up()
        sequence, lagging_ids = self._sequence, list(node_ids)
        is_enabled = get_access_policy(self._store.view()) is not None

        def is_current(node_id: str) -> bool:
            subscriber = self._subscribers.get(node_id)
            if subscriber is None:  # a node closes its stream once the policy is removed
                return not is_enabled
            return is_enabled and subscriber.confirmed_sequence >= sequence

        def are_all_current() -> bool:
            while lagging_ids and is_current(lagging_ids[-1]):
                lagging_ids.pop()
            return not lagging_ids

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._progress.wait_for(are_all_current)
        return [node_id for node_id in lagging_ids if not is_current(node_id)]

    def _catch_up(self) -> StoreWatch:
        """Publish everything that the store has committed; return the watch for later changes."""
        if self._changes is not None:
            try:
                while events := self._changes.poll():
                    self._publish(events)
            except LaggedBehind:
                self._changes.close()
            else:
                return self._changes
        self._changes = self._store.watch(*ACCESS_CHANGES, WatchFilter(NODES))
        self._documents = encode_all(self._store.view())
        self._sequence += 1
        for subscriber in self._subscribers.values():
            subscriber.needs_snapshot = True
            subscriber.wakeup.notify()
        return self._changes

    def _publish(self, events: list[StoreEvent]) -> None:
        changed: dict[str, bytes] = {}
        for event in events:
            if not isinstance(event.object, Node):
                documents = encode_object(event.object)
                is_removed = event.action is Action.REMOVE
                changed |= dict.fromkeys(documents, b"") if is_removed else documents
            elif (subscriber := self._subscribers.get(event.object.id)) is not None:
                subscriber.has_node_changed = True
                subscriber.wakeup.notify()
        if not changed:
            return
        self._sequence += 1
        for key, document in changed.items():
            if document:
                self._documents[key] = document
            else:
                self._documents.pop(key, None)
        for subscriber in self._subscribers.values():
            subscriber.pending |= changed
            subscriber.wakeup.notify()

    def _take_update(self, node_id: str, subscriber: _Subscriber) -> AccessUpdate:
        self._catch_up()  # so that the documents and excluded scopes come from the same policy
        is_complete = subscriber.needs_snapshot
        documents = {**self._documents} if is_complete else subscriber.pending
        may_scopes_differ = subscriber.has_node_changed or POLICY_KEY in documents
        subscriber.needs_snapshot, subscriber.has_node_changed, subscriber.pending = (
            False,
            False,
            {},
        )
        view = self._store.view()
        policy, node = get_access_policy(view), view.nodes.get(node_id)
        if is_complete and POLICY_KEY not in documents:
            # Send a policy without grants: only the dispatcher session may turn enforcement off.
            documents[POLICY_KEY] = POLICY_WITHOUT_GRANTS
        if may_scopes_differ and policy is not None and node is not None:
            excluded = encode_excluded_scopes(policy, node)
            if is_complete or excluded != subscriber.excluded_scopes:
                documents[EXCLUDED_SCOPES_KEY] = subscriber.excluded_scopes = excluded
        return AccessUpdate(self._sequence, is_complete, documents)


@dataclass(frozen=True, kw_only=True)
class AccessEnv(ClusterEnv):
    """A `ClusterEnv` that, on the leader, can wait for nodes to confirm access changes."""

    access_feed: Callable[[], AccessFeed | None] = lambda: None


async def wait_for_nodes(env: AccessEnv) -> list[str]:
    """Wait on the leader for nodes to confirm the current state; return a warning if any do not."""
    nodes = [node for node in env.store.view().nodes.scan() if _has_enforcing_daemon(node)]
    lagging_ids = {node.id for node in nodes}
    if (feed := env.access_feed()) is not None:
        # Wait for every node that is not down: after a failover, nodes re-register quickly.
        live_ids = [node.id for node in nodes if node.status.State is not NodeState.DOWN]
        lagging_ids = lagging_ids.difference(live_ids).union(
            await feed.wait_confirmed(live_ids, _CONFIRM_TIMEOUT_S)
        )
    if not lagging_ids:
        return []
    names = join_names([node.display_name for node in nodes if node.id in lagging_ids])
    return [f"the change has not reached {names} yet: the earlier rights hold there until it does"]


def _has_enforcing_daemon(node: Node) -> bool:
    has_registered = bool(node.description.Engine.EngineVersion)
    return has_registered and has_engine(node.description) and not list_outdated_nodes([node])


def encode_all(view: View) -> dict[str, bytes]:
    """Return the documents that all nodes share."""
    objects: Iterable[AccessObject] = (
        *view.access_settings.scan(),
        *view.users.scan(),
        *view.credentials.scan(),
    )
    return {key: document for item in objects for key, document in encode_object(item).items()}


def encode_object(item: AccessObject) -> dict[str, bytes]:
    """Return an object's documents.

    A removed policy has none, because the dispatcher session reports its removal to the nodes.
    """
    match item:
        case StoredUser():
            return {USER_PREFIX + item.id: msgspec.json.encode(item.user)}
        case StoredCredential():
            return {CREDENTIAL_PREFIX + item.id: msgspec.json.encode(item.credential)}
        case AccessSettings(policy=AccessPolicy() as policy):
            return {
                POLICY_KEY: msgspec.json.encode(replace(policy, Providers=[])),
                AUTHORITY_KEY: item.authority_certificate.encode(),
            }
    return {}


def encode_excluded_scopes(policy: AccessPolicy, node: Node) -> bytes:
    """Return a document that lists the scopes excluded from a node."""
    return msgspec.json.encode([s.Name for s in policy.Scopes if not may_run_on(s, node)])
