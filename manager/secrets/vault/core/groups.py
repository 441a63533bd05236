"""Group the synced secrets that share one Vault request, and schedule the requests."""

from __future__ import annotations

import zlib
from typing import Final, NamedTuple

from manager.identity.core.claims import get_stack
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import get_original_name, is_older_version, list_versions
from skep.api.labels.table.vault import VAULT_PATH
from skep.api.types.secrets import SecretSpec
from skep.process.backoff import Backoff
from skep.vault.core.sources import VaultSource, collect_labels, is_synced, parse_source_labels

# Poll after this fraction of the interval, which leaves time for the request and the commit.
_PERIOD_FRACTION: Final = 0.9
_MAX_FIRST_DELAY_S: Final = 60.0
_BACKOFF: Final = Backoff(initial_s=1.0, max_s=60.0)
_MAX_TICK_S: Final = 3.0
_TICKS_PER_INTERVAL: Final = 20


class SyncGroup(NamedTuple):
    """A path in Vault, and the identity that reads it. An empty role means the swarm default."""

    stack: str
    role: str
    path: str


def is_current_synced(secret: Secret) -> bool:
    """Return whether a secret is the current version of a synced secret."""
    return is_synced(secret.spec) and not is_older_version(secret)


def parse_member(secret: Secret) -> tuple[SyncGroup, VaultSource]:
    """Return a synced secret's group and settings. Errors: InvalidArgument."""
    source = parse_source_labels(collect_labels(secret.spec))
    stack = get_stack(secret.owner, secret.spec.Labels)
    return SyncGroup(stack, source.role, source.path), source


def find_members(state: View | Transaction, group: SyncGroup) -> dict[str, VaultSource]:
    """Return the settings of a group's secrets, by name."""
    candidates = filter(is_current_synced, state.secrets.by(label=VAULT_PATH.name))
    parsed = ((secret.spec.Name, *parse_member(secret)) for secret in candidates)
    return {name: source for name, member_group, source in parsed if member_group == group}


def list_rollback_siblings(tx: Transaction, current: Secret, target: Secret) -> list[Secret]:
    """Return the older versions that the group's other secrets had when `target` was replaced.

    A group is rolled back as a whole, so that a certificate still matches its private key.
    """
    if not is_current_synced(current) or not target.records:
        return []
    name = get_original_name(current)
    replaced_ns = min(
        record.created_ns
        for version in list_versions(tx.secrets, name)
        for record in version.records
        if record.number > target.records[-1].number
    )
    siblings = []
    for sibling_name in sorted(find_members(tx, parse_member(current)[0]).keys() - {name}):
        earlier = {
            record.number: version
            for version in list_versions(tx.secrets, sibling_name)
            for record in version.records
            if record.created_ns < replaced_ns
        }
        if earlier and is_older_version(sibling := earlier[max(earlier)]) and sibling.spec.Data:
            siblings.append(sibling)
    return siblings


def has_same_value(stored: SecretSpec, new: SecretSpec) -> bool:
    """Return whether two specs select the same Vault value on behalf of the same stack."""
    return _get_value_key(stored) == _get_value_key(new)


def compute_first_read_s(group: SyncGroup, now_s: float, interval_s: float) -> float:
    """Return the time of a group's first read, with jitter to spread the load."""
    fraction = zlib.crc32("\0".join(group).encode()) / 2**32
    delay_s = fraction * min(interval_s * _PERIOD_FRACTION, _MAX_FIRST_DELAY_S)
    return _round_down_to_tick(now_s + delay_s, interval_s)


def compute_next_read_s(started_s: float, interval_s: float, failures: int) -> float:
    """Return the time of the next read, backing off after consecutive `failures`."""
    period_s = interval_s * _PERIOD_FRACTION
    if failures:
        return started_s + min(period_s, _BACKOFF.delay_s(failures))
    return _round_down_to_tick(started_s + period_s, interval_s)


def _round_down_to_tick(time_s: float, interval_s: float) -> float:
    """Round a time down to a tick, so that reads are batched, which halves their CPU cost."""
    tick_s = min(interval_s / _TICKS_PER_INTERVAL, _MAX_TICK_S)
    return time_s // tick_s * tick_s


def _get_value_key(spec: SecretSpec) -> tuple[str, ...]:
    group, source = parse_member(Secret(id="", spec=spec))
    return group.stack, source.path, source.field, source.template
