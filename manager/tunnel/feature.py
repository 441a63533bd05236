"""Register the broker of the leader's orders to nodes."""

from __future__ import annotations

from typing import Final

from manager.dispatcher.agent_sessions import AgentSessions
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.tunnel.broker import NodeBroker


def _start_term(term: Term, _env: FeatureEnv) -> None:
    term.add(NodeBroker(term.get(AgentSessions)))


FEATURE: Final = ManagerFeature(start_term=_start_term)
