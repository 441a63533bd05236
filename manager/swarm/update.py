"""Update the swarm: its spec, join tokens, unlock key, root CA and compatibility level."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.ca.change import (
    apply_ca_config,
    normalise_ca_config,
    with_new_tokens,
    without_signing_key,
)
from manager.ca.issue import CaEnv
from manager.gateway.core.ca_labels import check_ca_label_changes
from manager.rollouts.core.changes import refresh_update_states
from manager.routing.env import ClusterEnv
from manager.secrets.core.label_references import check_named_secrets
from manager.services.core.backup_admission import check_backup_values
from manager.state.core.swarm_spec import merge_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.queries.compatibility import get_level
from manager.state.refs import get_cluster
from manager.swarm.core.kept_labels import keep_omitted_labels
from manager.swarm.core.validate import check_swarm_spec
from manager.upgrades.core.features import check_level
from manager.wireguard.core.settings import check_wireguard_labels
from skep.api.cluster_errors import StaleVersion
from skep.api.compatibility import CompatibilityLevel
from skep.api.labels.check import normalize_labels
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.types.swarm import SwarmSpec
from skep.pki.tokens import new_unlock_key


class RotationFlags(Struct, frozen=True, kw_only=True):
    """Selects which of the cluster's tokens and keys to rotate."""

    worker_token: bool = False
    manager_token: bool = False
    unlock_key: bool = False


async def update_swarm(env: CaEnv, version: int, spec: SwarmSpec, rotations: RotationFlags) -> None:
    """Update the swarm's spec, and rotate the selected tokens. May start a root CA rotation.

    Errors:  InvalidArgument, Conflict, StaleVersion, FeatureUnavailable; ExternalIssuerFailed.
    """
    cluster = get_cluster(env.store.view().clusters)
    if cluster.meta.version_index != version:
        raise StaleVersion
    spec = replace(spec, Labels=keep_omitted_labels(spec.Labels, cluster))
    new_spec = normalize_labels(merge_spec(spec, cluster.spec), [cluster.spec])
    check_swarm_spec(new_spec)
    check_and_log_labels(
        new_spec.Labels, LabelScope.SWARM, [cluster.spec.Labels], level=get_level(env.store.view())
    )
    check_backup_values(dict(new_spec.Labels.items() - cluster.spec.Labels.items()))
    check_ca_label_changes(env.store.view(), new_spec.Labels)
    ca_config = normalise_ca_config(env.issuer, new_spec.CAConfig)
    root = await apply_ca_config(env.issuer, env.external_issuer, cluster.root, ca_config)
    updated = replace(
        cluster,
        spec=replace(new_spec, CAConfig=without_signing_key(ca_config)),
        root=with_new_tokens(
            env.issuer, root, worker=rotations.worker_token, manager=rotations.manager_token
        ),
        unlock_key=_choose_unlock_key(cluster, new_spec, rotations),
    )

    def change(tx: Transaction) -> None:
        check_named_secrets(tx, new_spec.Labels, cluster.spec.Labels)
        check_wireguard_labels(new_spec.Labels, cluster, tx.nodes.scan())
        tx.clusters.update(updated)

    await env.store.update(change)
    if cluster.unlock_key and not updated.unlock_key:  # the operator may now discard the key
        await env.autolock.adopt(b"")


async def set_level(env: ClusterEnv, level: CompatibilityLevel) -> None:
    """Store the compatibility level; nodes get it in their sessions. Errors: FeatureUnavailable."""

    def change(tx: Transaction) -> None:
        check_level(level, tx.schema)
        tx.clusters.update(replace(get_cluster(tx.clusters), compatibility_level=level))
        refresh_update_states(tx)

    await env.store.update(change)


def _choose_unlock_key(cluster: Cluster, new_spec: SwarmSpec, rotations: RotationFlags) -> bytes:
    """Return the unlock key after the update; b"" if autolock is off."""
    if not new_spec.EncryptionConfig.AutoLockManagers:
        return b""
    if cluster.unlock_key and not rotations.unlock_key:
        return cluster.unlock_key
    return new_unlock_key()
