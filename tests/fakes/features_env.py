"""The environment of the manager's features, for tests that start some of them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields

from manager.features import AllFeaturesEnv
from manager.loops.term import CurrentTerm, Term


def create_features_env(store, clock, **dependencies) -> AllFeaturesEnv:
    """Return a follower's environment. The dependencies that a test leaves out are None."""
    absent = dict.fromkeys(field.name for field in fields(AllFeaturesEnv))
    defaults = {"node_id": "m1", "store": store, "clock": clock, "current": CurrentTerm()}
    return AllFeaturesEnv(**absent | defaults | dependencies)


def begin_term(env: AllFeaturesEnv, components: Iterable[object]) -> Term:
    """Make the manager a leader with these components, and no loops."""
    term = Term(env.store, env.clock)
    for component in components:
        term.add(component)
    return env.current.begin(term)
