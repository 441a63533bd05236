"""Register the routes of tasks' logs, and the broker that merges them."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.logs import kept_routes, routes, rpc
from manager.logs.broker import LogBroker
from manager.loops.term import Term
from manager.tunnel.broker import NodeBroker


def _start_term(term: Term, _env: FeatureEnv) -> None:
    broker = term.add(LogBroker(term.store, term.clock, term.get(NodeBroker)))
    term.on_close(broker.close)
    term.add_loop("logs", broker.run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router, kept_routes.router), handlers=rpc.HANDLERS, start_term=_start_term
)
