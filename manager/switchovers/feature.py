"""Register the switchovers of replication groups."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.switchovers import rpc
from manager.switchovers.loop import SwitchoverLoop


def _start_term(term: Term, env: FeatureEnv) -> None:
    term.add_loop("switchovers", SwitchoverLoop(term.store, term.clock, env.open_stream).run)


FEATURE: Final = ManagerFeature(handlers=rpc.HANDLERS, start_term=_start_term)
