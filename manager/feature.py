"""The parts with which a feature plugs into the manager. `features.py` lists the features."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, TypeVar

from fastapi import APIRouter

from manager.caller import Caller
from manager.loops.term import CurrentTerm, Term
from manager.outbound.metrics_provider import MetricsProvider
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.state.replicated_store import ReplicatedStore
from protos.call import Call, TypedMethod, Upload, Watch
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import TunnelStream
from skep.process.clock import Clock
from skep.transport.server import FeedResponse

RequestT = TypeVar("RequestT")
ResponseT = TypeVar("ResponseT")
OwnerT = TypeVar("OwnerT")


@dataclass(frozen=True, kw_only=True)
class FeatureEnv:
    """The dependencies that outlive a term. A feature that needs others declares a subclass.

    read_barrier:  waits until this manager has applied all committed changes.
    open_stream:   sends a request to a node through its tunnel.
    """

    node_id: str
    store: ReplicatedStore
    clock: Clock
    current: CurrentTerm
    members: RaftMembers
    statuses: StatusSource
    metrics_provider: MetricsProvider
    read_barrier: Callable[[], Awaitable[None]]
    open_stream: Callable[[str, RequestHead], Awaitable[TunnelStream]]


EnvT = TypeVar("EnvT", bound=FeatureEnv)
EnvT_contra = TypeVar("EnvT_contra", bound=FeatureEnv, contravariant=True)

_Feed: TypeAlias = FeedResponse[Any]
_Respond: TypeAlias = Callable[
    [OwnerT, Caller, RequestT],
    ResponseT | _Feed | Awaitable[ResponseT | _Feed] | AsyncIterator[ResponseT],
]


@dataclass(frozen=True, slots=True)
class Handler:
    """The function that answers a row of `protos/calls.py`, after its request has been decoded.

    A synchronous function runs without a task, which is much cheaper.
    """

    method: TypedMethod[Any, Any]
    respond: Callable[[Any, Caller, Any], Any]
    needs_leader: bool


def on_leader(
    method: Call[RequestT, ResponseT] | Watch[RequestT, ResponseT],
    respond: _Respond[Term, RequestT, ResponseT],
) -> Handler:
    """Answer a method with the current term. A follower raises NotLeader."""
    return Handler(method, respond, needs_leader=True)


def upload_on_leader(
    method: Upload[RequestT, ResponseT],
    respond: Callable[[Term, Caller, AsyncIterator[RequestT]], Awaitable[ResponseT]],
) -> Handler:
    """Like `on_leader`, for a stream of requests."""
    return Handler(method, respond, needs_leader=True)


def on_any_manager(
    method: Call[RequestT, ResponseT] | Watch[RequestT, ResponseT],
    respond: _Respond[EnvT, RequestT, ResponseT],
) -> Handler:
    """Answer a method with the feature's environment, on followers too."""
    return Handler(method, respond, needs_leader=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerFeature(Generic[EnvT_contra]):
    """A feature's routes, its gRPC handlers, and its part in each term of leadership.

    start_term:  adds the feature's components and loops to a new term. It must not do I/O.
    """

    routers: Sequence[APIRouter] = ()
    handlers: Sequence[Handler] = ()
    start_term: Callable[[Term, EnvT_contra], None] = lambda _term, _env: None
