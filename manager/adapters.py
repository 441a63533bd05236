"""The parts of its machine that a manager uses. The simulation replaces them with its own."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random, SystemRandom

from manager.dispatcher.host_probe import is_host_up
from manager.raft.storage.interface import RaftLogFiles
from manager.raft.storage.sqlite_storage import SqliteLogFiles
from manager.server.listeners import ServeGrpc, serve_grpc
from skep.pki.manager_channel import PrepareChannels, prepare_manager_channels
from skep.process.clock import Clock, SystemClock
from skep.process.supervisor import LoopSupervisor


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerAdapters:
    """A manager's clock, random source, disk and network. The defaults are the real ones.

    has_threads:  whether a thread may repeat Raft's heartbeats while the event loop is busy.
    """

    clock: Clock = field(default_factory=SystemClock)
    random: Random = field(default_factory=SystemRandom)
    log_files: RaftLogFiles = field(default_factory=SqliteLogFiles)
    prepare_channels: PrepareChannels = prepare_manager_channels
    serve_grpc: ServeGrpc = serve_grpc
    is_host_up: Callable[[str], Awaitable[bool | None]] = is_host_up
    create_supervisor: Callable[[Clock], LoopSupervisor] = LoopSupervisor
    has_threads: bool = True
