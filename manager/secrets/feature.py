"""Register secrets and configs: their routes, their sources and the retention of versions."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.dispatcher.loop import DispatchLoop
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.controller import run_on_demand
from manager.loops.term import Term
from manager.secrets import routes
from manager.secrets.retention_loop import RetentionLoop
from manager.secrets.sealed import routes as sealed_routes
from manager.secrets.sources import SourceClient, SourceLoopEnv, create_source_loops
from manager.state.core.table_types import Table
from manager.state.core.tables import CONFIGS, SECRETS
from manager.state.queries.secret_versions import T, is_older_version
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.supervisor import Loop


@dataclass(frozen=True, kw_only=True)
class SecretClientsEnv(FeatureEnv):
    """`create_secret_clients` returns one term's clients of external stores, by source name."""

    create_secret_clients: Callable[[ReplicatedStore, Clock], Mapping[str, SourceClient]]


@dataclass(frozen=True, slots=True)
class SecretClients:
    """A term's clients of external stores."""

    by_source: Mapping[str, SourceClient]


def _start_term(term: Term, env: SecretClientsEnv) -> None:
    store, clock = term.store, term.clock
    clients = term.add(SecretClients(env.create_secret_clients(store, clock))).by_source
    sources = SourceLoopEnv(store, clock, term.get(DispatchLoop), clients)
    for name, loop in create_source_loops(sources).items():
        term.add_loop(name, loop)
    term.add_loop("secret versions", _retain_versions(term, SECRETS))
    term.add_loop("config versions", _retain_versions(term, CONFIGS))


def _retain_versions(term: Term, table: Table[T]) -> Loop:
    loop = RetentionLoop(term.store, term.clock, table)
    return partial(run_on_demand, term.store, table, is_older_version, loop.run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router, sealed_routes.router), start_term=_start_term
)
