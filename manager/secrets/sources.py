"""Registry of the sources of secret values. No other module imports a source's package.

A source supplies the value when a create, deploy or rotate request contains no data.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from secrets import token_bytes
from typing import Any, Final, Protocol, TypeAlias

from manager.dispatcher.loop import DispatchLoop
from manager.loops.controller import wait_for_object
from manager.reporting.finding import FindingCheck
from manager.routing.env import ClusterEnv
from manager.secrets.core.validate import check_leased_secret
from manager.secrets.drivers.core.protocol import check_plugin_secret
from manager.secrets.drivers.loop import DriverLoop
from manager.secrets.generate.core import renewals
from manager.secrets.generate.core import settings as generate_settings
from manager.secrets.generate.loop import RenewalLoop, fetch_random_value
from manager.secrets.vault import sync
from manager.secrets.vault.core import groups as sync_groups
from manager.secrets.vault.core.problems import check_unstable_secrets
from manager.secrets.vault.loop import SyncLoop
from manager.secrets.vault.reader import VaultReader
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.contents import Cause, RotateResponse
from skep.api.types.monitoring.overview import Finding
from skep.api.types.secrets import SecretSpec
from skep.process.clock import Clock
from skep.vault.core import sources as vault_labels

Rotation: TypeAlias = Callable[[Transaction], RotateResponse]


class SourceClient(Protocol):
    """The leader's connection to an external store, kept for one Raft term."""

    async def close(self) -> None:
        """Close the connection. A later request may open it again."""
        ...


@dataclass(frozen=True, slots=True)
class SourceLoopEnv:
    """The dependencies of the sources' loops. `clients` is keyed by source name."""

    store: ReplicatedStore
    clock: Clock
    dispatcher: DispatchLoop
    clients: Mapping[str, Any]


def _has_same_driver(stored: SecretSpec, new: SecretSpec) -> bool:
    return stored.Driver == new.Driver


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretSource:
    """The origin of the values of one kind of secret.

    name:            the value of the `Source` field in a secret's summary.
    matches:         returns whether a secret gets its values from this source.
    validate:        rejects a secret with invalid settings. Errors: InvalidSpec.
    fetch:           returns the next value. It writes nothing, because a dry run calls it too.
                     None if each task gets its own value, which the cluster does not store.
    cause:           the cause that the history and events report for a new version.
    no_data_reason:  why the source accepts no data from users; empty if it does accept data.
    is_external:     whether the value is kept outside the cluster, at a location given in the spec.
    has_same_value:  returns whether a new spec asks for the same value as the stored spec.
    collect_labels:  returns a spec's settings as labels, which then replace its driver's options.
    check_labels:    rejects new or changed labels of this source on objects that do not use it.
    prepare_rotation:        used instead of `fetch` in a rotation; takes the author's name,
                             and whether the rotation skips canaries.
    list_rollback_siblings:  returns the versions to roll back together with the given version.
    compute_renewal_ns:      returns when a version is due for renewal; 0 for never.
    list_findings:   returns the findings for `skep status`; takes the current time.
    create_client:   returns the client that the loop and `ClusterEnv.secret_clients` share.
    run_loop:        runs on the leader, once a secret with this source exists.
    """

    name: str
    matches: Callable[[SecretSpec], bool]
    validate: Callable[[SecretSpec], object]
    fetch: Callable[[ClusterEnv, Secret], Awaitable[bytes]] | None
    cause: Cause
    no_data_reason: str = ""
    is_external: bool = True
    has_same_value: Callable[[SecretSpec, SecretSpec], bool] = _has_same_driver
    collect_labels: Callable[[SecretSpec], Mapping[str, str]] | None = None
    check_labels: Callable[[SecretSpec | ConfigSpec, Mapping[str, str]], None] | None = None
    prepare_rotation: Callable[[ClusterEnv, Secret, str, bool], Awaitable[Rotation]] | None = None
    list_rollback_siblings: Callable[[Transaction, Secret, Secret], list[Secret]] | None = None
    compute_renewal_ns: Callable[[Secret], int] | None = None
    list_findings: Callable[[View, int], Iterable[Finding]] | None = None
    create_client: Callable[[ReplicatedStore, Clock], SourceClient] | None = None
    run_loop: Callable[[SourceLoopEnv], Awaitable[None]] | None = None

    @property
    def is_synced(self) -> bool:
        """Whether the leader copies the value from an external store."""
        return self.is_external and self.fetch is not None


# The first match wins. Any driver that no earlier entry matches is treated as a plugin.
SOURCES: Final[tuple[SecretSource, ...]] = (
    SecretSource(
        name="generated",
        matches=generate_settings.is_generated,
        validate=generate_settings.check_generated_secret,
        fetch=fetch_random_value,
        cause=Cause.GENERATED,
        is_external=False,
        has_same_value=generate_settings.has_same_value,
        collect_labels=generate_settings.collect_labels,
        check_labels=generate_settings.check_has_driver,
        compute_renewal_ns=renewals.compute_renewal_ns,
        list_findings=renewals.check_renewals,
        run_loop=lambda env: RenewalLoop(env.store, env.clock, token_bytes).run(),
    ),
    SecretSource(
        name="lease",
        matches=vault_labels.is_leased,
        validate=check_leased_secret,
        fetch=None,
        cause=Cause.RENEWED,
        no_data_reason="each task gets its own value from Vault",
        has_same_value=vault_labels.has_same_lease,
        collect_labels=vault_labels.validate_labels,
    ),
    SecretSource(
        name=sync.SOURCE_NAME,
        matches=vault_labels.is_synced,
        validate=vault_labels.parse_source,
        fetch=sync.fetch_value,
        cause=Cause.SYNCED,
        no_data_reason="it follows Vault. Change the value there, or omit the file to sync now",
        has_same_value=sync_groups.has_same_value,
        collect_labels=vault_labels.validate_labels,
        check_labels=vault_labels.check_vault_driver,
        prepare_rotation=sync.prepare_sync,
        list_rollback_siblings=sync_groups.list_rollback_siblings,
        list_findings=check_unstable_secrets,
        create_client=VaultReader,
        run_loop=lambda env: SyncLoop(env.store, env.clock, env.clients[sync.SOURCE_NAME]).run(),
    ),
    SecretSource(
        name="driver",
        matches=lambda spec: spec.Driver is not None,
        validate=check_plugin_secret,
        fetch=None,
        cause=Cause.RENEWED,
        no_data_reason="its driver supplies the value",
        run_loop=lambda env: DriverLoop(env.store, env.clock, env.dispatcher).run(),
    ),
)


def find_source(spec: SecretSpec | ConfigSpec) -> SecretSource | None:
    """Return the source of a secret's values, or None if users supply them."""
    if isinstance(spec, ConfigSpec):
        return None
    return next((source for source in SOURCES if source.matches(spec)), None)


def check_source_labels(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject new labels that configure a source the object does not use. Errors: InvalidSpec."""
    for source in SOURCES:
        if source.check_labels is not None:
            source.check_labels(spec, stored)


def get_renewal_ns(version: Secret | Config) -> int:
    """Return when a version's source renews it, which may be in the past; 0 for never."""
    source = find_source(version.spec)
    if source is None or source.compute_renewal_ns is None or isinstance(version, Config):
        return 0
    return source.compute_renewal_ns(version)


def iter_source_checks(view: View, now_ns: int) -> Iterator[tuple[str, FindingCheck]]:
    """Yield a (subject, check function) pair for each source that can report findings."""
    for source in SOURCES:
        if source.list_findings is not None:
            yield f"{source.name} secrets", partial(source.list_findings, view, now_ns)


def create_source_clients(store: ReplicatedStore, clock: Clock) -> dict[str, SourceClient]:
    """Return the clients for one term of leadership, by the name of their source."""
    return {s.name: s.create_client(store, clock) for s in SOURCES if s.create_client is not None}


def create_source_loops(env: SourceLoopEnv) -> dict[str, Callable[[], Awaitable[None]]]:
    """Return the loops for one term of leadership, by name. Each closes its source's client."""
    return {
        f"{source.name} secrets": partial(_run_loop, env, source)
        for source in SOURCES
        if source.run_loop is not None or source.create_client is not None
    }


async def _run_loop(env: SourceLoopEnv, source: SecretSource) -> None:
    try:
        await wait_for_object(env.store, SECRETS, lambda secret: find_source(secret.spec) is source)
        await (asyncio.Future() if source.run_loop is None else source.run_loop(env))
    finally:
        if source.name in env.clients:
            await env.clients[source.name].close()
