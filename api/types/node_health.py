"""What a node knows about its own health: its broken paths to other nodes, and its problems.

A node sends a report to the leader whenever it changes. A healthy node's report is empty, so the
cost for the leader grows with the faults, not with the cluster.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class PathFault(StrEnum):
    """How the probes of a path fail."""

    SILENT = "silent"  # neither the tunnel nor the peer's machine answers
    BLOCKED = "blocked"  # the machine answers, but the tunnel does not
    LOSES_LARGE_PACKETS = "loses-large-packets"


class BrokenPath(Struct, frozen=True, kw_only=True):
    """A tunnel to another node that fails its probes.

    address:     the peer's address for tunnels.
    port:        the tunnel's UDP port. An encrypted path needs ESP instead.
    network_ids: the networks that the reporting node shares with the peer over this path.
    mtu_bytes:   the largest packet between the machines that arrives; 0 if it is not known.
    """

    node_id: str
    address: str
    fault: PathFault
    port: int
    is_encrypted: bool = False
    network_ids: tuple[str, ...] = ()
    mtu_bytes: int = 0


class NodeProblem(Struct, frozen=True, kw_only=True):
    """A fault of the node itself.

    reason:  a fixed word for programs, such as "disk-full".
    message: what is wrong, and its remedy. It has no number that changes all the time.
    """

    reason: str
    message: str
    is_error: bool = True


class HealthReport(Struct, frozen=True, kw_only=True):
    """All of a node's present faults."""

    broken_paths: tuple[BrokenPath, ...] = ()
    problems: tuple[NodeProblem, ...] = ()
