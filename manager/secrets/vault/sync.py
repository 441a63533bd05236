"""Read a group of synced secrets from Vault, and store their new versions together.

A group consists of a stack's secrets that read the same Vault path with the same role.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from manager.raft.proposals import NotLeader
from manager.routing.env import ClusterEnv
from manager.secrets.core.expiry import inherit_labels
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.vault.core.groups import (
    SyncGroup,
    find_members,
    is_current_synced,
    parse_member,
)
from manager.secrets.vault.core.plan import SyncMember, SyncPlan, build_data, plan_sync
from manager.secrets.vault.core.problems import describe_problems, store_problems
from manager.secrets.vault.reader import FieldSource, VaultReadResult
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.compatibility import is_change_disabled
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.behavior_changes.v0_4 import UNSTABLE_SECRETS
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.labels.table.vault import VAULT_MODE
from skep.api.types.deploys.contents import Cause, RotateResponse
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import VaultSource, parse_source
from skep.vault.core.values import UnusableValue

SOURCE_NAME: Final = "vault"

# Two reads of a stable value can still differ, for example if a static role rotates between them.
_MAX_READ_ATTEMPTS = 3


class SyncOutdated(Conflict):
    """A secret changed during the read from Vault, so the response may be stale."""

    def __init__(self, name: str) -> None:
        super().__init__(f"secret {name} changed while Vault was read: try again")


async def fetch_value(env: ClusterEnv, secret: Secret) -> bytes:
    """Return a synced secret's value in Vault. Errors: InvalidArgument, VaultError."""
    group, source = parse_member(secret)
    view = env.store.view()
    previous: bytes | None = None
    for _ in range(_MAX_READ_ATTEMPTS):
        result = await _read(env, secret, group)
        data = build_data(view, secret.spec, source, result.fields)
        if result.is_static or data == previous or is_change_disabled(view, UNSTABLE_SECRETS):
            return data
        previous = data
    raise UnusableValue(
        f"each read of {source.path} gives another value, so a synced secret would change, and "
        f"restart its services, at every interval: use the label {VAULT_MODE}=leased"
    )


async def prepare_sync(
    env: ClusterEnv, secret: Secret, author: str, skips_canary: bool
) -> Callable[[Transaction], RotateResponse]:
    """Read a secret's group from Vault, and return a callback that stores the new values.

    Unlike a background sync, this also stores a value that a user has rolled back.

    Errors:  InvalidArgument, Conflict, VaultError. The callback raises `apply_plan`'s errors.
    """
    name, view = secret.spec.Name, env.store.view()
    if not is_current_synced(secret):
        raise Conflict(f"secret {name} is an older version of a removed secret: create it again")
    group, _ = parse_member(secret)
    members = load_members(view, find_members(view, group))
    fields = (await _read(env, secret, group)).fields
    plan = plan_sync(view, members, fields, keeps_rollbacks=False)
    if plan.failures:
        raise UnusableValue(plan.failures.get(name) or min(plan.failures.values()))
    return lambda tx: apply_plan(
        tx, members, plan, author, requested=name, skips_canary=skips_canary
    )


def load_members(view: View, sources: Mapping[str, VaultSource]) -> list[SyncMember]:
    """Return the current versions of the named secrets, with their settings."""
    secrets = ((view.secrets.find(name=name), source) for name, source in sources.items())
    return [SyncMember(secret, source) for secret, source in secrets if secret is not None]


def apply_plan(
    tx: Transaction,
    members: Sequence[SyncMember],
    plan: SyncPlan,
    author: str,
    requested: str = "",
    *,
    skips_canary: bool = False,
) -> RotateResponse:
    """Store a plan's versions and problems, and update each service once.

    requested: the secret to report on. Its services are updated even without a new version.
    Errors:  SyncOutdated, and any error of a service update.
    """
    current_versions = []
    for secret, source in members:
        name = secret.spec.Name
        if tx.secrets.get(secret.id) != secret or parse_source(secret.spec) != source:
            raise SyncOutdated(name)
        if name in plan.values:
            new = Secret(id=new_object_id(), spec=replace(secret.spec, Data=plan.values[name]))
            labels, cause = inherit_labels(secret.spec.Labels, {}), Cause.SYNCED
            current_versions.append(
                make_current(tx, SECRETS, new, labels, author=author, cause=cause)
            )
        elif name == requested:
            current_versions.append(secret)
    store_problems(tx, describe_problems((secret for secret, _ in members), plan))
    # The first `distribute_version` call updates all services; later calls only validate values.
    first, *others = sorted(current_versions, key=lambda current: current.spec.Name != requested)
    is_new = first.spec.Name in plan.values
    response = distribute_version(
        tx, first, author, is_new=is_new, siblings=others, skips_canary=lambda _: skips_canary
    )
    for other in others:
        distribute_version(tx, other, author, is_new=True)
    notes = [
        f"secret {other.spec.Name} reads the same path, and gets a new version too"
        for other in others
    ]
    return replace(response, Warnings=[*response.Warnings, *notes])


async def _read(env: ClusterEnv, secret: Secret, group: SyncGroup) -> VaultReadResult:
    """Read a secret's path, after checking that the user is authorized to store the value."""
    if env.rights is not UNRESTRICTED:
        await _authorize_secret(env, secret.spec)
    clients = env.secret_clients()
    if clients is None:
        raise NotLeader
    vault: FieldSource = clients[SOURCE_NAME]
    return await vault.read(*group, is_polling=False)


async def _authorize_secret(env: ClusterEnv, spec: SecretSpec) -> None:
    """Check in a dry run that the user may store this secret. Errors: PermissionDenied."""
    secret = Secret(id=new_object_id(), spec=spec)
    await env.store.dry_run(
        lambda tx: make_current(tx, SECRETS, secret, spec.Labels, author="", cause=Cause.SYNCED)
    )
