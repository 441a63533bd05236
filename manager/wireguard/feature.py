"""Register WireGuard between the nodes."""

from __future__ import annotations

from typing import Final

from manager.dispatcher.agent_sessions import AgentSessions
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.wireguard import routes, rpc
from manager.wireguard.loop import WireGuardLoop


def _start_term(term: Term, _env: FeatureEnv) -> None:
    loop = term.add(WireGuardLoop(term.store, term.clock, term.get(AgentSessions)))
    term.add_loop("wireguard", loop.run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router,), handlers=rpc.HANDLERS, start_term=_start_term
)
