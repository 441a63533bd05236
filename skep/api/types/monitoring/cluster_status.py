"""The response to GET /cluster/status: the Raft status of every manager."""

from __future__ import annotations

from msgspec import Struct, field


class ManagerReport(Struct, frozen=True, kw_only=True):
    """The status of one manager. If it does not answer, the numbers are 0.

    IsReachable:  it answers, and applies the log; if not, `Error` says why.
    IsStalled:  it answers, but does not apply the log.
    Lag:     the highest commit index of all managers, minus this manager's applied index.
    Schema:  the newest schema of the cluster's state that this manager can read.
    AutoUnlockError:  why this manager might not unlock itself after its next restart.
    LagSeconds:  the queueing delay on this manager.
    RoundTripSeconds:  the round-trip time between this manager and the leader.
    IsLinkSaturated:  replication is limited by the bandwidth from the leader to this manager.
    DeposedSecondsAgo:  the age of each recent involuntary loss of leadership by this manager.
    IsDiskHung:  its disk does not answer, so it stores no change, and does not vote.
    """

    NodeID: str
    Hostname: str
    Address: str
    RaftID: int
    IsLeader: bool
    IsVoter: bool
    IsReachable: bool
    Term: int = 0
    CommitIndex: int = 0
    AppliedIndex: int = 0
    Lag: int = 0
    Version: str = ""
    Schema: int = 0
    AutoUnlockError: str = ""
    LagSeconds: float = 0.0
    IsOverloaded: bool = False
    RoundTripSeconds: float = 0.0
    IsLinkSaturated: bool = False
    DeposedSecondsAgo: list[float] = field(default_factory=list)
    IsDiskHung: bool = False
    IsStalled: bool = False
    Error: str = ""


class ClusterStatus(Struct, frozen=True, kw_only=True):
    """The status of all managers. `LeaderID` is the leader's node id, or "" if there is none.

    Schema:  the current schema of the cluster's state.
    """

    ClusterID: str
    NodeID: str
    LeaderID: str
    Term: int
    HasQuorum: bool
    Schema: int
    Members: list[ManagerReport]
