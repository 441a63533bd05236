"""The node broker: delivers the leader's commands (`Order`) to nodes, on their own connections."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from manager.dispatcher.agent_sessions import AgentSessions
from skep.api.errors import Conflict, Unavailable
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.process.feed import Feed

_MAX_QUEUED_ORDERS = 10_000


@dataclass(frozen=True, slots=True)
class SubscriptionMessage:
    """A message that tells a node to start, extend, resume or close a log subscription.

    `reading_id` identifies the subscription. `positions` maps task ids to their resume positions.
    `kept` selects the logs for the entry of `task_ids` that stands for the node's kept logs.
    """

    reading_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)
    kept: KeptLogSelector | None = None


@dataclass(frozen=True, slots=True)
class DialMessage:
    """A message that tells a node to open a tunnel to the manager at `address`."""

    manager_id: str
    address: str


Order = SubscriptionMessage | DialMessage


class NodeNotListening(Unavailable):
    """The node has no session with the leader."""

    def __init__(self) -> None:
        super().__init__("it has no session with the leader; check that its daemon runs")


class NodeCannotDial(Conflict):
    """The node runs a release without tunnels."""

    def __init__(self) -> None:
        super().__init__(
            "it runs a release of Skep before 0.3.0; upgrade it, or run the command on that node"
        )


class NodeObserver(Protocol):
    """A component that tracks which nodes are listening for commands."""

    def on_node_connected(self, node_id: str) -> None:
        """Handle a node that has begun to listen."""
        ...

    def on_node_lost(self, node_id: str) -> None:
        """Handle a node that has stopped listening, and may have missed commands."""
        ...


class NodeBroker:
    """Tracks the nodes that listen for commands during one leadership term."""

    def __init__(self, sessions: AgentSessions) -> None:
        self._sessions = sessions
        self._listeners: dict[str, _Listener] = {}
        self._observers: list[NodeObserver] = []

    def add_observer(self, observer: NodeObserver) -> None:
        """Notify an observer whenever a node starts or stops listening."""
        self._observers.append(observer)

    def listen(self, node_id: str, session_id: str, *, can_dial: bool = False) -> Feed[Order]:
        """Return a feed of the commands for a node, which stays open until its session ends.

        Errors:  NoSession when the session ends; NotLeader when leadership is lost; Unavailable if
                 too many commands are unread.
        """
        listener = _Listener(node_id, session_id, self._on_released, can_dial=can_dial)
        self._sessions.attach(node_id, session_id, listener.close)
        if node_id in self._listeners:
            self._remove(node_id)
        self._listeners[node_id] = listener
        for observer in self._observers:
            observer.on_node_connected(node_id)
        return listener

    def is_listening(self, node_id: str) -> bool:
        """Return whether a node is listening for commands."""
        return node_id in self._listeners

    def is_old_release(self, node_id: str) -> bool:
        """Return whether a listening node runs a release before 0.3.0."""
        return not self._listeners[node_id].can_dial

    def is_current_session(self, node_id: str, session_id: str) -> bool:
        """Return whether a node receives its commands in this session."""
        listener = self._listeners.get(node_id)
        return listener is not None and listener.session_id == session_id

    def send(self, node_id: str, order: Order) -> None:
        """Send a command; do nothing if the node is not listening."""
        if (listener := self._listeners.get(node_id)) is not None:
            listener.send(order)

    def order_dial(self, node_id: str, order: DialMessage) -> None:
        """Tell a node to open a tunnel. Errors: NodeNotListening, NodeCannotDial."""
        listener = self._listeners.get(node_id)
        if listener is None:
            raise NodeNotListening
        if not listener.can_dial:
            raise NodeCannotDial
        listener.send(order)

    def _on_released(self, listener: _Listener) -> None:
        if self._listeners.get(listener.node_id) is listener:
            self._remove(listener.node_id)

    def _remove(self, node_id: str) -> None:
        del self._listeners[node_id]
        for observer in self._observers:
            observer.on_node_lost(node_id)


class _Listener(Feed[Order]):
    """The queue of commands for one node's session."""

    __slots__ = ("_on_released", "_orders", "can_dial", "node_id", "session_id")

    def __init__(
        self,
        node_id: str,
        session_id: str,
        on_released: Callable[[_Listener], None],
        *,
        can_dial: bool,
    ) -> None:
        super().__init__()
        self.node_id = node_id
        self.session_id = session_id
        self.can_dial = can_dial
        self._on_released = on_released
        self._orders: list[Order] = []

    def send(self, order: Order) -> None:
        if len(self._orders) >= _MAX_QUEUED_ORDERS:
            self.close(Unavailable("the node does not read its orders"))
            return
        self._orders.append(order)
        self.wake()

    def collect(self) -> list[Order]:
        orders, self._orders = self._orders, []
        return orders

    def release(self) -> None:
        self._on_released(self)
