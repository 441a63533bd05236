"""Register the routes of signed images, and the standby of their verifier."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.trust import routes
from manager.trust.admission import run_verifier_standby


@dataclass(frozen=True, kw_only=True)
class VerifierEnv(FeatureEnv):
    """`keep_verifier_ready` keeps the verifier of keyless signatures running, until cancelled."""

    keep_verifier_ready: Callable[[], Awaitable[None]]


def _start_term(term: Term, env: VerifierEnv) -> None:
    term.add_loop("verifier", partial(run_verifier_standby, term.store, env.keep_verifier_ready))


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)
