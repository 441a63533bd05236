"""Register workload identity: its routes, its tokens and the rotation of its keys."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.identity import routes, rpc
from manager.identity.loop import SigningKeyLoop
from manager.identity.vault import check_key
from manager.loops.term import Term


def _start_term(term: Term, _env: FeatureEnv) -> None:
    keys = SigningKeyLoop(term.store, term.clock, partial(check_key, term.store))
    term.add_loop("signing keys", keys.run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router,), handlers=rpc.HANDLERS, start_term=_start_term
)
