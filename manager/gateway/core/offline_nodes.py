"""Name the nodes that may enforce old guards, because they have no session with the leader.

A node's HAProxy keeps its last rules while the daemon is stopped or cut off.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from manager.reporting.finding import join_escaped_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_offline
from manager.state.queries.secret_versions import find_secret, get_current_since_ns
from skep.api.labels.guards import select_guard_labels
from skep.api.labels.http_options import list_guards
from skep.api.labels.row import Labels
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH
from skep.api.types.nodes import has_engine
from skep.process.times import SECOND_NS

_DETECTION_NS: Final = 30 * SECOND_NS
"""A node may have missed the changes of this long before the leader noticed its absence."""


def list_guard_warnings(tx: Transaction, old: Labels, new: Labels) -> list[str]:
    """Return a warning if a change of labels sets or changes a guard that a node does not get."""
    is_changed = list_guards(new) and select_guard_labels(old) != select_guard_labels(new)
    return _describe(_list_offline_nodes(tx), "the old guards") if is_changed else []


def list_password_warnings(tx: Transaction, secret: Secret) -> list[str]:
    """Return a warning if a secret's new version has passwords that a node does not get."""
    services = tx.services.by(label=HTTP_BASIC_AUTH.name)
    is_used = any(
        (used := find_password_secret(tx, service)) and used.id == secret.id for service in services
    )
    return _describe(_list_offline_nodes(tx), "the old passwords") if is_used else []


def iter_offline_node_problems(view: View, services: Iterable[Service]) -> Iterator[str]:
    """Yield a problem for each guarded service that has changed during a node's absence."""
    nodes = _list_offline_nodes(view)
    for service in services if nodes else ():
        if list_guards(service.spec.Labels):
            secret = find_password_secret(view, service)
            changed_ns = max(service.meta.updated_ns, get_current_since_ns(secret) if secret else 0)
            stale = [node for node in nodes if changed_ns >= node.offline_since_ns - _DETECTION_NS]
            for problem in _describe(stale, "old guards"):
                yield f"service {service.spec.Name}: {problem}"


def find_password_secret(state: View | Transaction, service: Service) -> Secret | None:
    """Return the secret with the passwords that guard a service, if any."""
    name = "" if service.is_removed else HTTP_BASIC_AUTH.read(service.spec.Labels)
    return find_secret(state, service.spec.Labels, name) if name else None


def _list_offline_nodes(state: View | Transaction) -> list[Node]:
    return [n for n in state.unfiltered.nodes if is_offline(n) and has_engine(n.description)]


def _describe(nodes: list[Node], rules: str) -> list[str]:
    names = join_escaped_names([node.display_name for node in nodes])
    message = (
        f"{names} {'has' if len(nodes) == 1 else 'have'} no session with the leader, and may still "
        f"serve with {rules}: reconnect the daemon, or shut the machine down"
    )
    return [message] if nodes else []
