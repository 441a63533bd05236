"""Register one-off tasks."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.runs import routes
from manager.runs.loop import OneOffLoop


def _start_term(term: Term, _env: FeatureEnv) -> None:
    term.add_loop("one-off tasks", term.add(OneOffLoop(term.store, term.clock)).run)


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
