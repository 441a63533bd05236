"""Register the loop that announces the leader's overload."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.overload.monitor import LoadMonitor, announce_overload


@dataclass(frozen=True, kw_only=True)
class OverloadEnv(FeatureEnv):
    """The environment with the manager's load."""

    load: LoadMonitor


def _start_term(term: Term, env: OverloadEnv) -> None:
    announce = partial(announce_overload, env.node_id, term.store, env.load.meter, term.clock)
    term.add_loop("overload", announce)


FEATURE: Final = ManagerFeature(start_term=_start_term)
