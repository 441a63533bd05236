"""Engine settings, which the agent reads from daemon.json and flags."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from engine.builder.cache.core.usage import PruneRule
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.core.id_maps import IdMaps
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.api.types.containers import Ulimit
from skep.api.types.distribution.trust import TrustPolicy
from skep.api.types.resources import GenericResource


@dataclass(frozen=True, slots=True)
class AddressPool:
    """An entry of `default-address-pools`.

    The CIDR range `base` is divided into subnets with the prefix length `size`.
    """

    base: str
    size: int


@dataclass(frozen=True, slots=True)
class RuntimeBinary:
    """An OCI runtime: a path (or a name in PATH), and arguments that precede every command."""

    path: str
    args: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class BuilderSettings:
    """Builder limits; 0 means unlimited. A step is one Dockerfile command.

    `rules` is the GC policy, applied to the cache after each build; None selects a default that
    depends on the disk size. Clients may use host networking and insecure mode only if the operator
    allows these entitlements.
    """

    step_timeout_s: int = 0
    step_memory_bytes: int = 0
    step_cpus: float = 0
    step_pids: int = 0
    build_timeout_s: int = 0
    build_limits: CgroupLimits = field(default_factory=CgroupLimits)
    allows_host_network: bool = True
    allows_insecure: bool = False
    rules: tuple[PruneRule, ...] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageGcSettings:
    """When a swarm's node removes automatic images; 0 turns a rule off.

    `is_enabled` is None to follow the compatibility level. Without a minimum of free space, a
    default applies that depends on the disk's size.
    """

    is_enabled: bool | None = None
    max_unused_ns: int = 7 * 24 * 3600 * 10**9
    min_free_bytes: int | None = None
    min_free_fraction: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptLogSettings:
    """How long, and up to which total size, a node keeps the logs of removed tasks."""

    is_enabled: bool = True
    max_age_ns: int = 7 * 24 * 3600 * 10**9
    max_size_bytes: int = 1 << 30


# Setting `bridge` to "none" disables the default bridge network.
NO_BRIDGE = "none"
DEFAULT_BRIDGE = "skep0"

DEFAULT_POOLS = (
    *(AddressPool(f"172.{second}.0.0/16", 16) for second in range(17, 32)),
    AddressPool("192.168.0.0/16", 20),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The engine's configuration; names follow daemon.json, paths are absolute.

    `id_maps` are the ID maps that `userns_remap` resolves to, and `api_sockets` the real
    paths of the API's unix sockets; both are determined at startup. With
    `is_insecure_on_any_port`, an `insecure_registries` entry without a port matches every port.
    """

    data_root: Path = Path(DEFAULT_DATA_ROOT)
    exec_root: Path = Path("/run/skep")
    api_sockets: tuple[str, ...] = ()
    host_sockets_fd: int = -1  # a rootless daemon's channel to its supervisor
    debug: bool = False
    labels: tuple[str, ...] = ()
    generic_resources: tuple[GenericResource, ...] = ()
    allow_service_privileges: tuple[str, ...] = ()
    live_restore: bool = True
    shutdown_timeout_s: int = 15
    default_stop_timeout_s: int = 10

    bridge: str = DEFAULT_BRIDGE
    bip: str = ""
    bip6: str = ""
    fixed_cidr: str = ""
    ipv6: bool = False
    fixed_cidr_v6: str = ""
    default_gateway: str = ""
    default_gateway_v6: str = ""
    mtu: int = 1500
    icc: bool = True
    ip_forward: bool = True
    ip_forward_no_drop: bool = False
    ip_masq: bool = True
    default_host_ip: str = ""
    iptables: bool = True
    ip6tables: bool = True
    userland_proxy: bool = True
    firewall_table: str = "skep"
    default_network_opts: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    address_pools: tuple[AddressPool, ...] = DEFAULT_POOLS
    dns: tuple[str, ...] = ()
    dns_opts: tuple[str, ...] = ()
    dns_search: tuple[str, ...] = ()
    host_gateway_ips: tuple[str, ...] = ()

    default_runtime: str = "runc"
    runtimes: Mapping[str, RuntimeBinary] = field(
        default_factory=lambda: {"runc": RuntimeBinary("runc"), "crun": RuntimeBinary("crun")}
    )
    monitor_path: str = "conmon"
    monitor_cgroup: str = ""
    init: bool = False
    init_path: str = ""
    cgroup_parent: str = ""
    cgroup_driver: str = ""
    selinux_enabled: bool = False
    default_shm_size: int = 64 << 20
    default_ulimits: Mapping[str, Ulimit] = field(default_factory=dict)
    no_new_privileges: bool = False
    userns_remap: str = ""
    id_maps: IdMaps | None = None
    seccomp_profile: str = ""
    default_ipc_mode: str = "private"
    cdi_spec_dirs: tuple[Path, ...] = (Path("/etc/cdi"), Path("/var/run/cdi"))
    default_cgroupns_mode: str = ""

    docker_paths: bool = False
    json_log_files: bool = False
    log_driver: str = "json-file"
    log_opts: Mapping[str, str] = field(default_factory=dict)
    gateway_log_size: int = 100 << 20

    audit_log_driver: str = ""
    audit_log_opts: Mapping[str, str] = field(default_factory=dict)
    authorization_plugins: tuple[str, ...] = ()

    builder: BuilderSettings = BuilderSettings()

    insecure_registries: tuple[str, ...] = ()
    is_insecure_on_any_port: bool = True
    registry_mirrors: tuple[str, ...] = ()
    max_concurrent_downloads: int = 3
    max_concurrent_uploads: int = 5
    max_download_attempts: int = 5
    image_gc: ImageGcSettings = ImageGcSettings()
    kept_logs: KeptLogSettings = KeptLogSettings()
    image_peer_port: int = 2378
    trust_policy: TrustPolicy | None = None

    @property
    def gateway_log_directory(self) -> Path:
        """Return the directory of the HTTP gateway's access log."""
        return self.data_root / "gateway-logs"

    @property
    def is_rootless(self) -> bool:
        """Return whether the daemon runs in the namespaces of an unprivileged user."""
        return self.host_sockets_fd >= 0

    @property
    def firewall_families(self) -> frozenset[int]:
        """Return the IP versions (4, 6) for which the engine installs firewall rules."""
        enabled = {4: self.iptables, 6: self.ip6tables}
        return frozenset(family for family, is_enabled in enabled.items() if is_enabled)


def container_root_ids(settings: Settings) -> tuple[int, int]:
    """Return the host uid and gid of the containers' root user; 0, 0 without `userns-remap`."""
    return settings.id_maps.root if settings.id_maps else (0, 0)


class LiveSettings:
    """The current settings. A reload replaces `current`, so read it at each use.

    `compatibility_level` is not configured: it comes from the data root, or from the swarm.
    """

    def __init__(self, current: Settings, level: CompatibilityLevel = NEWEST_LEVEL) -> None:
        self.current = current
        self.compatibility_level = level
