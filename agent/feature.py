"""The parts with which a feature plugs into the node. `features.py` lists the features."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import structlog

from agent.hooks import Hooks
from agent.swarm.node import SwarmNode
from engine.wiring import Engine
from skep.api.errors import NotFound, SkepError
from skep.api.http.app import Api
from skep.api.http.routing import Router
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.process.components import Components

log = structlog.get_logger(__name__)


class DaemonContext(Components):
    """The daemon's parts that features build on, and its components that outlive a node."""

    def __init__(
        self, engine: Engine, app: Api, clock: Clock, random: RandomSource, *components: object
    ) -> None:
        super().__init__()
        self.engine = engine
        self.app = app
        self.clock = clock
        self.random = random
        for component in components:
            self.add(component)


class NodeContext(DaemonContext):
    """A `DaemonContext` for one node, to which the features add their own components."""

    def __init__(self, daemon: DaemonContext, node: SwarmNode) -> None:
        super().__init__(daemon.engine, daemon.app, daemon.clock, daemon.random, *daemon.list_all())
        self.node = node


async def _leave_nothing(_context: DaemonContext, _node_id: str) -> None:
    pass


@dataclass(frozen=True, slots=True)
class NodeFeature:
    """A feature of swarm nodes.

    create:  chooses the feature's adapters for a new node, and returns its hooks.
    routers: are served on every daemon, also outside a swarm.
    leave:   removes the feature's state from the machine. It is given the id of the node that has
             stopped, or "" if that is unknown. Features leave in the reverse order of their list.
    """

    create: Callable[[NodeContext], Hooks]
    leave: Callable[[DaemonContext, str], Awaitable[None]] = _leave_nothing
    routers: Sequence[Router] = ()


async def log_failure(removal: Awaitable[object], **fields: str) -> None:
    """Await a removal, and only log its failure, so that the node can still leave."""
    try:
        await removal
    except NotFound:
        log.debug("swarm.gone_before", **fields)
    except SkepError as error:
        log.warning("swarm.not_removed", error=error.message, **fields)
