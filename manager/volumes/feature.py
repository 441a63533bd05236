"""Register cluster volumes, and the nodes' reports about their volumes."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.controller import run_on_demand
from manager.loops.term import Term
from manager.state.core.tables import VOLUMES
from manager.volumes import routes, rpc
from manager.volumes.loop import VolumeLoop
from manager.volumes.plugin import connect_controller


def _start_term(term: Term, _env: FeatureEnv) -> None:
    store, clock = term.store, term.clock

    async def run() -> None:
        await VolumeLoop(store, clock, connect_controller).run()

    term.add_loop("volumes", partial(run_on_demand, store, VOLUMES, lambda _: True, run))


FEATURE: Final = ManagerFeature(
    routers=(routes.router,), handlers=rpc.HANDLERS, start_term=_start_term
)
