"""A fake source of a manager's status."""

from __future__ import annotations

from manager.raft.member_status import RaftMemberStatus
from skep.api.errors import Unavailable


def build_status(number: int, commit: int = 50, applied: int = 50) -> RaftMemberStatus:
    return RaftMemberStatus(
        node_id=f"m{number}",
        raft_id=number,
        term=3,
        leader=1,
        commit_index=commit,
        applied_index=applied,
        version="1",
        schema=1,
    )


class FakeStatusSource:
    """Statuses by address; other addresses are unreachable."""

    def __init__(self, others: dict[str, RaftMemberStatus], own: RaftMemberStatus) -> None:
        self._others = others
        self._own = own

    def local_status(self) -> RaftMemberStatus:
        return self._own

    async def remote_status(self, address: str) -> RaftMemberStatus:
        if address not in self._others:
            raise Unavailable(f"the manager at {address} cannot be reached")
        return self._others[address]
