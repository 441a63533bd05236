"""The Membership gRPC service: managers join and leave Raft, and look up other members."""

from __future__ import annotations

from collections.abc import Callable

from manager.raft.core.managers import RaftMember
from manager.raft.members import MemberAddress
from manager.raft.membership import MembershipManager
from manager.raft.rpc import caller_node_id
from manager.state.core.state import FIRST_SCHEMA
from protos.skep.v1.membership_pb2 import (
    JoinRequest,
    JoinResponse,
    LeaveRequest,
    LeaveResponse,
    ListRequest,
    ListResponse,
    ResolveRequest,
    ResolveResponse,
)
from protos.skep.v1.membership_pb2 import RaftMember as WireMember
from skep.api.errors import Conflict, InvalidArgument
from skep.transport.server import ServerCall


class TooOldToJoin(Conflict):
    """The joining manager could not read the cluster's state."""

    def __init__(self) -> None:
        super().__init__(
            "this manager runs an older version of Skep than the cluster: it cannot read the "
            "cluster's state; install the version that the other managers run, then join again"
        )


class MembershipService:
    """Serves this manager's view of the Raft membership."""

    def __init__(
        self,
        membership: MembershipManager,
        get_schema: Callable[[], int],
        get_caller_id: Callable[[], str] = caller_node_id,
    ) -> None:
        """Create the service.

        get_schema: returns the store's schema, which a joining manager must be able to read.
        """
        self._membership = membership
        self._get_schema = get_schema
        self._get_caller_id = get_caller_id

    async def Join(self, request: JoinRequest, context: ServerCall) -> JoinResponse:
        """Add the caller as a Raft member. Errors: TooOldToJoin, and the errors of `add`."""
        if not request.raft_id or not request.address:
            raise InvalidArgument("a manager joins with a raft id and its address")
        if (request.schema or FIRST_SCHEMA) < self._get_schema():
            raise TooOldToJoin
        await self._membership.add(
            request.raft_id, MemberAddress(self._get_caller_id(), request.address)
        )
        return JoinResponse(
            members=[to_wire(member) for member in self._membership.list_local()],
            removed=sorted(self._membership.removed),
        )

    async def Leave(self, request: LeaveRequest, context: ServerCall) -> LeaveResponse:
        """Remove a member."""
        await self._membership.remove(request.raft_id)
        return LeaveResponse()

    async def Resolve(self, request: ResolveRequest, context: ServerCall) -> ResolveResponse:
        """Return a member's address."""
        return ResolveResponse(address=self._membership.resolve(request.raft_id))

    async def List(self, request: ListRequest, context: ServerCall) -> ListResponse:
        """Return all members."""
        return ListResponse(members=[to_wire(member) for member in self._membership.list_local()])


def to_wire(member: RaftMember) -> WireMember:
    """Convert a member to its protobuf message."""
    return WireMember(
        raft_id=member.raft_id,
        node_id=member.node_id,
        address=member.address,
        is_learner=member.is_learner,
        is_leader=member.is_leader,
        is_reachable=member.is_reachable,
        is_stalled=member.is_stalled,
        match_index=member.match_index,
    )


def from_wire(wire: WireMember) -> RaftMember:
    """Convert a protobuf message to a member."""
    return RaftMember(
        raft_id=wire.raft_id,
        node_id=wire.node_id,
        address=wire.address,
        is_learner=wire.is_learner,
        is_leader=wire.is_leader,
        is_reachable=wire.is_reachable if wire.HasField("is_reachable") else None,
        is_stalled=wire.is_stalled,
        match_index=wire.match_index,
    )
