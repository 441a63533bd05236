"""The environment of the cluster's verbs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.gateway.core.monitor import RolloutMonitor
from manager.ports.issuer import ExternalIssuer, Issuer
from manager.ports.logs import TaskLogs
from manager.ports.members import Members
from manager.ports.store import Store


@dataclass(frozen=True, slots=True)
class ClusterEnv:
    """The replicated state and the managers; `node_id` is this manager's own node.

    `note_key_shown` is called before a client is shown the unlock key.
    `rollout_monitor` returns None unless this manager leads.
    """

    node_id: str
    store: Store
    members: Members
    issuer: Issuer
    external_issuer: ExternalIssuer
    logs: TaskLogs
    note_key_shown: Callable[[], None]
    rollout_monitor: Callable[[], RolloutMonitor | None] = lambda: None
