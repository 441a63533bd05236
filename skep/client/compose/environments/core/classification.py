"""Classify each key of a compose file, and each label, as inside or outside its stack.

A setting is *outside* if it can name storage, an address, a credential or a server that a second
stack with the same value would use too. A key that these tables lack is outside.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, TypeAlias


class Reach(Enum):
    """What a setting can name. It applies to all keys below that setting."""

    INSIDE = auto()
    OUTSIDE = auto()
    """Two environments share it if they have the same value."""
    RESOURCE = auto()
    """It is outside, and has several spellings, which `resources.py` compares."""
    REFERENCE = auto()
    """It names services, secrets or configs, which are outside unless the file defines them."""
    OPTIONS = auto()
    """It has labels or a driver's options, each of which has its own reach."""


KeyTable: TypeAlias = Mapping[str, "Reach | KeyTable"]

ANY_KEY: Final = "*"


def _classify(**names_by_reach: str) -> dict[str, Reach]:
    return {
        name: Reach[reach.upper()]
        for reach, names in names_by_reach.items()
        for name in names.split()
    }


_MOUNT: Final[KeyTable] = {
    # The loader adds origin, is_short and relabel.
    **_classify(
        inside="target read_only consistency bind tmpfs image origin is_short relabel",
        resource="type source",
    ),
    "volume": _classify(inside="nocopy subpath", options="labels"),
}
_SERVICE: Final[KeyTable] = {
    # Only the program understands its command and its variables, so they count as inside.
    **_classify(
        inside="""
            build cap_add cap_drop command configs cpus depends_on dns_opt entrypoint environment
            extends gpus group_add healthcheck image init isolation label_file links
            mem_limit mem_reservation mem_swappiness memswap_limit oom_score_adj pids_limit platform
            privileged profiles pull_policy read_only restart scale secrets security_opt shm_size
            stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits user working_dir
        """,
        outside="""
            cgroup cgroupns_mode device_cgroup_rules devices dns dns_search external_links
            extra_hosts ipc network_mode pid userns_mode uts
        """,
        resource="container_name env_file hostname ports",
        options="labels",
    ),
    "deploy": _classify(
        inside="endpoint_mode mode placement replicas resources restart_policy rollback_config "
        "update_config",
        options="labels",
    ),
    "logging": {
        "driver": Reach.INSIDE,
        "options": _classify(
            inside="compress env env-regex labels labels-regex max-buffer-size max-file max-size "
            "mode tag"
        ),
    },
    "networks": {ANY_KEY: _classify(resource="aliases", options="driver_opts")},
    "volumes": _MOUNT,
}
_OBJECT: Final = _classify(resource="name external", options="labels")
# Without options, a driver gets only the object's name.
_DRIVER: Final = _classify(inside="driver", options="driver_opts")
_CONTENT: Final = _classify(inside="template_driver", resource="file environment")
_IPAM: Final[KeyTable] = {
    **_classify(inside="driver", options="options"),
    "config": _classify(outside="subnet ip_range gateway"),
}

KEYS: Final[Mapping[str, KeyTable]] = {
    "services": _SERVICE,
    "networks": {
        **_OBJECT,
        **_DRIVER,
        **_classify(inside="attachable enable_ipv6 internal"),
        "ipam": _IPAM,
    },
    "volumes": {**_OBJECT, **_DRIVER},
    # A sealed file opens only in its own stack.
    "secrets": {**_OBJECT, **_DRIVER, **_CONTENT, **_classify(inside="sealed", resource="command")},
    "configs": {**_OBJECT, **_CONTENT, **_classify(inside="content")},
}
"""The keys of each kind of object, after its `x-skep` has become labels."""

LABELS: Final[Mapping[str, Reach]] = _classify(
    inside="""
        auto-rollback autoscale.cpu autoscale.down-window autoscale.fallback autoscale.max
        autoscale.memory autoscale.min autoscale.paused autoscale.query.target autoscale.requests
        autoscale.tolerance autoscale.up-window autoscale.warm-up
        backup.after backup.before backup.dump backup.keep backup.load backup.query backup.stop
        backup.timezone backup.trial backup.trial-start
        built-database built-files built-from built-on built-with
        cleans-data database database.path dns.early drain.order expires failover from-image
        generate generate.length generate.renew generate.timezone health
        host.gpus host.privileged host.security-opt
        http.allow-preflight http.allowed-addresses http.drain http.https-redirect http.maintenance
        http.maintenance.allowed-addresses http.maintenance.retry-after http.maintenance.text
        http.max-body-size http.port http.protocol http.rate-limit http.remove-response-headers
        http.response-header.NAME http.retry http.sticky http.strip-prefix http.trusted-proxies
        identity.file identity.lifetime ingress.policy keep-versions max-unavailable may-exit
        move.flush notify.format overlay.port publish.address readiness rebalance
        replication.lag replication.primary replication.switchover replication.synced
        rollout.bake rollout.check.NAME rollout.compare rollout.cookie rollout.deadline
        rollout.header rollout.interval rollout.max-errors rollout.max-failed-checks
        rollout.max-failed-connections rollout.max-latency rollout.min-requests
        rollout.notify.format rollout.on-fail rollout.replicas rollout.resume rollout.steps
        rollout.sticky rollout.strategy rollout.warm-up
        rotate same-node schedule schedule.missed schedule.overlap schedule.timezone sealed
        secrets.change-mode secrets.change-signal secrets.env-file secrets.env.NAME shared-folders
        socket.path socket.role standby standby.takeover stateful stop-delay
        vault.field vault.grace vault.interval vault.mode vault.template volume
    """,
    outside="""
        autoscale.prometheus autoscale.query backup.repository
        host.device-cgroup-rules host.devices host.namespaces identity.audience notify
        rollout.notify rollout.prometheus rollout.webhook socket.scope
        vault.param.NAME vault.path vault.role
    """,
    resource="""
        backup.on-deploy backup.schedule http.host http.preview-host http.redirect-host
        ingress.health-port
    """,
    reference="""
        autoscale.prometheus.secret depends_on http.basic-auth-secret http.certificate
        http.maintenance.page notify.secret rollout.notify.secret rollout.prometheus.secret
        rollout.smoke rollout.webhook.secret
    """,
)
"""Skep's labels that a compose file can set, without their prefix."""

FOREIGN_OPTIONS: Final[Mapping[str, Reach]] = _classify(
    inside="com.docker.network.driver.mtu org.opencontainers.image.*",
    resource="traefik.*.routers.* traefik.*.services.*",
)
"""Patterns for the labels and options of other programs that Skep understands."""
