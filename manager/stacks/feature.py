"""Register the routes of stacks, and the loop that advances their deploys."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.controller import run_on_demand
from manager.loops.term import Term
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.stacks import routes
from manager.stacks.loop import StackLoop
from manager.state.core.tables import STACK_REVISIONS


def _start_term(term: Term, env: FeatureEnv) -> None:
    store, verdicts = term.store, term.get(TrafficVerdicts)

    async def run() -> None:
        await StackLoop(store, term.clock, store.now_ns, env.open_stream, verdicts).run()

    term.add_loop("stacks", partial(run_on_demand, store, STACK_REVISIONS, lambda _: True, run))


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
