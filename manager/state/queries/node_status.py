"""A node's status: how it changes when its agent registers or disconnects, and what it allows.

    ready ──session lost──► disconnected ──time-out──► down, serving
                                 │ unreachable              │ unreachable
                                 ▼                          ▼
                   disconnected, unreachable ──time-out──► down

A node in any state becomes ready when it registers. A node is *serving* if it is down but other
nodes can still reach its containers. It is *lost* if it has timed out together with many other
nodes; its state is then unknown rather than down. Three predicates define what each state allows:

| the node is                  | `is_schedulable` | `may_get_traffic` | `may_keep_tasks` |
| ready                        | yes              | yes               | yes              |
| disconnected, or unknown     | no               | yes               | yes              |
| disconnected and unreachable | no               | no                | yes              |
| down, but serving            | no               | yes               | no               |
| down                         | no               | no                | no               |

A disconnected node is also *silent* once its peers agree that it is gone. That changes none of the
three answers, but its stateless tasks get stand-ins (orchestrator/core/stand_ins.py).

A node with a *disk fault* is shown as disconnected, but has a session, and follows the networks'
changes. If it loses that session, its status changes as a ready node's does.
"""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.machine import DiskMark
from manager.state.objects.node import Node
from skep.api.reasons.nodes import NodeReason
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import (
    NodeAvailability,
    NodeDescription,
    NodeState,
    NodeStatus,
    has_engine,
)

HEARTBEAT_FAILURE = "heartbeat failure"
HEARTBEAT_FAILURE_UNKNOWN = 'heartbeat failure for node in "unknown" state'
PAUSED_MESSAGE = "the node takes no new tasks for now: its daemon restarts, or its disk is full"
DISK_FAULT_MESSAGE = "the node takes no new tasks for now: its disk is full, fails or hangs"
DISCONNECTED_MESSAGE = (
    "the node has lost its connection to the leader: its tasks keep their traffic"
)
UNREACHABLE_MESSAGE = "the node does not answer: its tasks get no traffic, but are not replaced yet"
LEADER_CHANGED_MESSAGE = 'Node moved to "unknown" state due to leadership change in cluster'
LOST_MESSAGE = "heartbeat failure on many nodes at once: this node's tasks are not replaced yet"
LOST_AND_UNREACHABLE_MESSAGE = f"{LOST_MESSAGE}, and get no traffic"
OVERLOADED_MESSAGE = "the node's manager is the leader, and is overloaded"
NO_MESH_PREFIX = "published ports do not reach other nodes: "
_LEFT_MESSAGE = "node left"
_SEPARATOR = "; "


class Registration(Struct, frozen=True, kw_only=True):
    """An agent's description of itself when it registers; addresses are without ports.

    source:  the address from which it connects; "" if a relay hides that.
    """

    description: NodeDescription
    address: str
    data_path_address: str = ""
    host_networks: HostNetworks | None = None
    has_disk_fault: bool = False
    key_digest: str = ""
    source: str = ""
    boot_id: str = ""
    uptime_s: float = 0.0
    disk_mark: DiskMark | None = None


def mark_ready(node: Node, registration: Registration) -> Node:
    """Mark a node READY and set its description; return the same object if nothing changes.

    A node without an engine is drained, since it cannot run tasks. A disk fault is kept.
    """
    spec = node.spec
    if not has_engine(registration.description):
        spec = replace(spec, Availability=NodeAvailability.DRAIN.value)
    status = NodeStatus(State=NodeState.READY, Addr=registration.address)
    return _replace_if_changed(
        node,
        spec=spec,
        description=registration.description,
        status=_with_disk_fault(status) if registration.has_disk_fault else status,
        data_path_address=registration.data_path_address or registration.address,
        session_key=registration.key_digest,
        is_serving=False,
        stop_announced_ns=0,
        is_silent=False,
    )


def mark_disconnected(node: Node) -> Node:
    """Mark a node DISCONNECTED after it loses its session, unless another cause is recorded."""
    if not has_session(node) and NodeReason.LEADER_CHANGED not in node.reasons:
        return node
    status = replace(node.status, State=NodeState.DISCONNECTED, Message=DISCONNECTED_MESSAGE)
    return replace(node, status=status)


def mark_unreachable(node: Node) -> Node:
    """Mark a node unreachable, so that its tasks receive no traffic."""
    if not is_live(node):
        return _replace_if_changed(node, is_serving=False)
    status = replace(node.status, State=NodeState.DISCONNECTED, Message=UNREACHABLE_MESSAGE)
    return _replace_if_changed(node, status=status)


def mark_silent(node: Node) -> Node:
    """Record that the peers of a disconnected node do not reach it either."""
    return _replace_if_changed(node, is_silent=True) if is_disconnected(node) else node


def is_silent(node: Node | None) -> bool:
    """Return whether a node is probably gone, but not down yet."""
    return node is not None and node.is_silent


def is_unreachable(node: Node) -> bool:
    """Return whether the node is not down yet, but no other node can reach it."""
    return NodeReason.UNREACHABLE in node.reasons


def is_disconnected(node: Node) -> bool:
    """Return whether the node has lost its session unexpectedly, and is not down yet."""
    return NodeReason.DISCONNECTED in node.reasons


def mark_down(node: Node, *, is_serving: bool = False) -> Node:
    """Mark a node DOWN after a heartbeat timeout.

    is_serving:  other nodes still reach its containers.
    """
    if node.status.State == NodeState.DOWN:
        return node
    is_unknown = node.status.State == NodeState.UNKNOWN
    status = replace(
        node.status,
        State=NodeState.DOWN,
        Message=HEARTBEAT_FAILURE_UNKNOWN if is_unknown else HEARTBEAT_FAILURE,
    )
    is_serving = is_serving and not is_unreachable(node)
    return replace(node, status=status, is_serving=is_serving, is_silent=False)


def mark_left(node: Node) -> Node:
    """Mark a node DOWN because it has left the swarm."""
    status = replace(node.status, State=NodeState.DOWN, Message=_LEFT_MESSAGE)
    return replace(node, status=status, is_serving=False, is_silent=False)


def has_left(node: Node) -> bool:
    """Return whether a node has announced that it has left the swarm."""
    return NodeReason.LEFT in node.reasons


def mark_lost(node: Node) -> Node:
    """Mark a node UNKNOWN when many nodes time out at once, so that it keeps its tasks."""
    if not is_live(node):
        return node
    message = LOST_AND_UNREACHABLE_MESSAGE if is_unreachable(node) else LOST_MESSAGE
    status = replace(node.status, State=NodeState.UNKNOWN, Message=message)
    return _replace_if_changed(node, status=status)


def is_lost(node: Node) -> bool:
    """Return whether the node has timed out with many others, and is not marked down yet."""
    return NodeReason.LOST in node.reasons


def mark_overloaded(node: Node, is_overloaded: bool) -> Node:
    """Set or clear the overload message on the leader's node, if the node is ready."""
    mesh_message = node.status.Message.removeprefix(OVERLOADED_MESSAGE).removeprefix(_SEPARATOR)
    return _set_ready_message(node, mesh_message, is_overloaded=is_overloaded)


def is_marked_overloaded(node: Node) -> bool:
    """Return whether the node's message says that its manager is overloaded."""
    return NodeReason.OVERLOADED in node.reasons


def mark_mesh_error(node: Node, reason: str) -> Node:
    """Set or clear the message that explains why a ready node has no ingress address."""
    mesh_message = reason and NO_MESH_PREFIX + reason
    return _set_ready_message(node, mesh_message, is_overloaded=is_marked_overloaded(node))


def _set_ready_message(node: Node, mesh_message: str, *, is_overloaded: bool) -> Node:
    if node.status.State != NodeState.READY:
        return node  # keep the message that explains why the node is not ready
    parts = OVERLOADED_MESSAGE if is_overloaded else "", mesh_message
    message = _SEPARATOR.join(filter(None, parts))
    return _replace_if_changed(node, status=replace(node.status, Message=message))


def mark_disk_fault(node: Node) -> Node:
    """Mark a ready node DISCONNECTED, so that it gets no tasks while it cannot write."""
    if node.status.State != NodeState.READY:
        return node
    return replace(node, status=_with_disk_fault(node.status))


def _with_disk_fault(status: NodeStatus) -> NodeStatus:
    return replace(status, State=NodeState.DISCONNECTED, Message=DISK_FAULT_MESSAGE)


def has_disk_fault(node: Node) -> bool:
    """Return whether the node has a session, but its disk is full, fails or hangs."""
    return NodeReason.DISK_FAULT in node.reasons


def has_session(node: Node) -> bool:
    """Return whether the node's agent receives changes, and sends reports."""
    return node.status.State == NodeState.READY or has_disk_fault(node)


def mark_paused(node: Node) -> Node:
    """Mark a ready node DISCONNECTED ("paused") because its agent has announced a restart."""
    if not has_session(node):
        return node
    status = replace(node.status, State=NodeState.DISCONNECTED, Message=PAUSED_MESSAGE)
    return replace(node, status=status)


def mark_stop_announced(node: Node, now_ns: int) -> Node:
    """Record when a node has first announced its restart or its shutdown."""
    return _replace_if_changed(node, stop_announced_ns=node.stop_announced_ns or now_ns)


def is_paused(node: Node) -> bool:
    """Return whether the node's agent has announced a restart."""
    return node.status.State == NodeState.DISCONNECTED and not (
        is_disconnected(node) or has_disk_fault(node)
    )


def is_live(node: Node) -> bool:
    """Return whether the node is not known to be down."""
    return node.status.State in {NodeState.READY, NodeState.DISCONNECTED, NodeState.UNKNOWN}


def mark_unknown(node: Node) -> Node:
    """Mark a ready node UNKNOWN after a leader change, until it registers again.

    A paused node stays paused: a change of leader does not undo its agent's announcement.
    """
    if not has_session(node):
        return node
    status = replace(node.status, State=NodeState.UNKNOWN, Message=LEADER_CHANGED_MESSAGE)
    return replace(node, status=status)


def is_expected_to_reconnect(node: Node) -> bool:
    """Return whether a node is expected to reconnect after a restart or a lost session."""
    has_leader_changed = (
        node.status.State == NodeState.UNKNOWN and NodeReason.LEADER_CHANGED in node.reasons
    )
    has_lost_only_session = is_disconnected(node) and not is_unreachable(node)
    return has_leader_changed or is_paused(node) or has_lost_only_session


def _replace_if_changed(node: Node, **changes: object) -> Node:
    if all(getattr(node, name) == value for name, value in changes.items()):
        return node
    return replace(node, **changes)


def is_up(node: Node | None) -> bool:
    """Return whether a node exists and is not DOWN, so that its tasks still count as running."""
    return node is not None and node.status.State != NodeState.DOWN


def is_down_but_serving(node: Node | None) -> bool:
    """Return whether a node is down, but other nodes still reach its containers."""
    return node is not None and node.is_serving and not is_up(node)


def may_get_traffic(node: Node | None) -> bool:
    """Return whether other nodes may route traffic to a node's tasks."""
    return node is not None and (not is_unreachable(node) if is_up(node) else node.is_serving)


def is_temporarily_down(node: Node | None) -> bool:
    """Return whether a node is down but not drained, so it may reconnect with its tasks intact."""
    return node is not None and not is_up(node) and node.spec.Availability != NodeAvailability.DRAIN


def may_keep_tasks(node: Node | None) -> bool:
    """Return whether tasks may stay on a node: it is neither down nor drained."""
    return node is not None and is_up(node) and node.spec.Availability != NodeAvailability.DRAIN


def is_schedulable(node: Node) -> bool:
    """Return whether a node may get new tasks."""
    return (
        node.status.State == NodeState.READY and node.spec.Availability == NodeAvailability.ACTIVE
    )


def is_outdated(node: Node | None) -> bool:
    """Return whether a node may still receive traffic, but misses updates as it has no session."""
    return (
        node is not None
        and not has_session(node)
        and bool(node.data_path_address)
        and may_get_traffic(node)
    )


def is_offline(node: Node) -> bool:
    """Return whether a member has no session, other than for the moment after an election."""
    return (
        not has_session(node)
        and node.reasons.isdisjoint((NodeReason.LEADER_CHANGED, NodeReason.LEFT))
        and bool(node.data_path_address)
    )


def assume_registered(node: Node) -> Node:
    """Treat an UNKNOWN node as READY, because all nodes are UNKNOWN right after an election."""
    is_unknown = node.status.State == NodeState.UNKNOWN
    return replace(node, status=replace(node.status, State=NodeState.READY)) if is_unknown else node


def get_node_name(state: View | Transaction, node_id: str) -> str:
    """Return a node's name for messages, or its id if the node is unknown."""
    node = state.nodes.get(node_id)
    return node_id if node is None else node.display_name
