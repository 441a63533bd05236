"""Decide when a change of the cluster calls for a backup ahead of its schedule."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from msgspec import Struct, msgpack

from manager.state.core.query import View
from manager.state.objects.backup import VolumeBackup
from manager.state.objects.service import Service
from skep.process.times import HOUR_NS, MINUTE_NS, SECOND_NS

QUIET_NS: Final = 20 * SECOND_NS
"""A deploy is a series of changes, so a backup waits until they have paused for this long."""
MAX_WAIT_NS: Final = 10 * MINUTE_NS
MIN_INTERVAL_NS: Final = 2 * MINUTE_NS
_MAX_RETRY_NS: Final = 4 * HOUR_NS
_MAX_DOUBLINGS: Final = 16


class PendingChange(Struct, frozen=True):
    """A state that no backup has, and the times of its first and its last change."""

    digest: str
    first_ns: int
    last_ns: int


def compute_state_digest(view: View) -> str:
    """Return a hash of all that users have set up. It ignores tasks, statuses and autoscaling."""
    parts = (
        {cluster.id: (cluster.spec, cluster.trust_policy) for cluster in view.clusters},
        {node.id: node.spec.Labels for node in view.nodes.scan() if node.spec.Labels},
        {service.id: _get_version(service) for service in view.services.scan()},
        {item.id: item.spec.Name for rows in (view.secrets, view.configs) for item in rows.scan()},
        {network.id: "" for network in view.networks.scan()},
        {
            claim.id: (claim.node_id, claim.volumes, *claim.restores.values())
            for claim in view.claims.scan()
        },
        {image.id: image.platforms for image in view.local_images.scan()},
        {settings.id: settings.meta.version_index for settings in view.access_settings.scan()},
        {user.id: user.meta.version_index for user in view.users.scan()},
        {r.id: r.last_good.repository for r in view.volume_backups if r.volume and r.last_good},
        *sorted((key.id, key.state) for key in view.sealing_keys),
    )
    return sha256(msgpack.encode(parts, order="deterministic")).hexdigest()[:32]


def track_change(
    pending: PendingChange | None, record: VolumeBackup, digest: str, now_ns: int
) -> PendingChange | None:
    """Return the change that the last good backup lacks, if any."""
    if record.last_good is not None and record.last_good.state_digest == digest:
        return None
    if pending is None:
        return PendingChange(digest, now_ns, now_ns)
    return pending if pending.digest == digest else PendingChange(digest, pending.first_ns, now_ns)


def compute_change_due_ns(pending: PendingChange, record: VolumeBackup) -> int:
    """Return when to back up a change."""
    times_ns = [min(pending.last_ns + QUIET_NS, pending.first_ns + MAX_WAIT_NS)]
    if record.last_good is not None:
        times_ns.append(record.last_good.time_ns + MIN_INTERVAL_NS)
    if record.failure is not None:
        delay_ns = MINUTE_NS << min(record.failure.count - 1, _MAX_DOUBLINGS)
        times_ns.append(record.failure.time_ns + min(delay_ns, _MAX_RETRY_NS))
    return max(times_ns)


def _get_version(service: Service) -> object:
    spec = service.spec
    if service.scaling_decisions:  # each decision is a new version of the spec
        return spec.TaskTemplate, spec.Labels, spec.EndpointSpec, service.is_removed
    return service.spec_version, service.is_removed
