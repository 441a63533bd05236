"""Register the access policy: its routes, its stream to the nodes, and expiry of credentials."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.access import routes, rpc
from manager.access.feed import AccessFeed
from manager.access.logins import routes as logins
from manager.access.logins.operations import remove_expired_credentials
from manager.access.oidc import routes as providers
from manager.dispatcher.agent_sessions import AgentSessions
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.controller import run_on_demand
from manager.loops.term import Term
from manager.state.core.tables import CREDENTIALS


def _start_term(term: Term, _env: FeatureEnv) -> None:
    store, clock = term.store, term.clock
    term.add_loop("access feed", term.add(AccessFeed(store, term.get(AgentSessions))).run)
    expire = partial(remove_expired_credentials, store, clock)
    term.add_loop("credentials", partial(run_on_demand, store, CREDENTIALS, lambda _: True, expire))


FEATURE: Final = ManagerFeature(
    routers=(routes.router, logins.router, providers.router),
    handlers=rpc.HANDLERS,
    start_term=_start_term,
)
