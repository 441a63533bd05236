"""Register the routes of nodes, and the loop that changes their roles."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.nodes import routes
from manager.nodes.role_loop import RoleLoop


def _start_term(term: Term, env: FeatureEnv) -> None:
    term.add_loop("roles", RoleLoop(env.node_id, term.store, env.members).run)


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
