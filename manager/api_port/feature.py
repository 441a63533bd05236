"""Register the API's TLS port."""

from __future__ import annotations

from typing import Final

from manager.api_port import routes, rpc
from manager.api_port.ports import ApiPorts
from manager.dispatcher.agent_sessions import AgentSessions
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term


def _start_term(term: Term, _env: FeatureEnv) -> None:
    term.add(ApiPorts(term.store, term.get(AgentSessions)))


FEATURE: Final = ManagerFeature(
    routers=(routes.router,), handlers=rpc.HANDLERS, start_term=_start_term
)
