"""Register the loop that raises the schema of the cluster's state."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.upgrades.raise_schema import SchemaLoop


def _start_term(term: Term, env: FeatureEnv) -> None:
    term.add_loop("schema", SchemaLoop(term.store, env.members, env.statuses, term.clock).run)


FEATURE: Final = ManagerFeature(start_term=_start_term)
