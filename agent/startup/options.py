"""The daemon's options, with the names and types that they have in daemon.json."""

from __future__ import annotations

import msgspec
from msgspec import UNSET, UnsetType

from agent.startup.builder_options import BuilderOption
from agent.startup.image_gc_options import ImageGcOption
from agent.startup.kept_log_options import KeptLogsOption
from skep.api.auto_unlock import AutoUnlockSettings
from skep.api.types.containers import Ulimit


class PoolOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of default-address-pools."""

    base: str
    size: int


class RuntimeOption(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename={"runtime_args": "runtimeArgs"}
):
    """An entry of runtimes."""

    path: str
    runtime_args: list[str] = []


class ProxyOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """Proxies for outbound calls; they override the proxy environment variables."""

    http_proxy: str = ""
    https_proxy: str = ""
    no_proxy: str = ""


class DaemonOptions(msgspec.Struct, frozen=True, kw_only=True, rename="kebab"):
    """The options from the configuration file and the flags; UNSET if given in neither.

    The names are dockerd's, except for allow-plain-tcp, allow-service-privileges, audit-log-*,
    auto-unlock, dashboard, docker-paths, firewall-table, image-*, json-log-files, log-format,
    monitor-cgroup, monitor-path and trust-policy.
    """

    hosts: list[str] | UnsetType = UNSET
    group: str | UnsetType = UNSET
    pidfile: str | UnsetType = UNSET
    data_root: str | UnsetType = UNSET
    exec_root: str | UnsetType = UNSET
    tls: bool | UnsetType = UNSET
    tlsverify: bool | UnsetType = UNSET
    tlscacert: str | UnsetType = UNSET
    tlscert: str | UnsetType = UNSET
    tlskey: str | UnsetType = UNSET
    allow_plain_tcp: bool | UnsetType = UNSET
    dashboard: bool | UnsetType = UNSET
    debug: bool | UnsetType = UNSET
    builder: BuilderOption | UnsetType = UNSET
    metrics_addr: str | UnsetType = UNSET
    log_level: str | UnsetType = UNSET
    log_format: str | UnsetType = UNSET
    labels: list[str] | UnsetType = UNSET
    live_restore: bool | UnsetType = UNSET
    shutdown_timeout: int | UnsetType = UNSET
    bridge: str | UnsetType = UNSET
    bip: str | UnsetType = UNSET
    bip6: str | UnsetType = UNSET
    fixed_cidr: str | UnsetType = UNSET
    fixed_cidr_v6: str | UnsetType = UNSET
    default_gateway: str | UnsetType = UNSET
    default_gateway_v6: str | UnsetType = UNSET
    ipv6: bool | UnsetType = UNSET
    mtu: int | UnsetType = UNSET
    icc: bool | UnsetType = UNSET
    ip: str | UnsetType = UNSET
    ip_forward: bool | UnsetType = UNSET
    ip_forward_no_drop: bool | UnsetType = UNSET
    ip_masq: bool | UnsetType = UNSET
    iptables: bool | UnsetType = UNSET
    ip6tables: bool | UnsetType = UNSET
    userland_proxy: bool | UnsetType = UNSET
    firewall_table: str | UnsetType = UNSET
    default_network_opts: dict[str, dict[str, str]] | UnsetType = UNSET
    default_address_pools: list[PoolOption] | UnsetType = UNSET
    dns: list[str] | UnsetType = UNSET
    dns_opts: list[str] | UnsetType = UNSET
    dns_search: list[str] | UnsetType = UNSET
    host_gateway_ips: list[str] | UnsetType = UNSET
    host_gateway_ip: str | UnsetType = UNSET
    default_runtime: str | UnsetType = UNSET
    runtimes: dict[str, RuntimeOption] | UnsetType = UNSET
    monitor_path: str | UnsetType = UNSET
    monitor_cgroup: str | UnsetType = UNSET
    default_stop_timeout: int | UnsetType = UNSET
    init: bool | UnsetType = UNSET
    init_path: str | UnsetType = UNSET
    cgroup_parent: str | UnsetType = UNSET
    exec_opts: list[str] | UnsetType = UNSET
    selinux_enabled: bool | UnsetType = UNSET
    default_shm_size: str | int | UnsetType = UNSET
    default_ulimits: dict[str, Ulimit] | UnsetType = UNSET
    no_new_privileges: bool | UnsetType = UNSET
    seccomp_profile: str | UnsetType = UNSET
    userns_remap: str | UnsetType = UNSET
    default_ipc_mode: str | UnsetType = UNSET
    default_cgroupns_mode: str | UnsetType = UNSET
    cdi_spec_dirs: list[str] | UnsetType = UNSET
    features: dict[str, bool] | UnsetType = UNSET
    proxies: ProxyOptions | UnsetType = UNSET
    docker_paths: bool | UnsetType = UNSET
    json_log_files: bool | UnsetType = UNSET
    log_driver: str | UnsetType = UNSET
    log_opts: dict[str, str] | UnsetType = UNSET
    gateway_log_size: str | int | UnsetType = UNSET
    authorization_plugins: list[str] | UnsetType = UNSET
    audit_log_driver: str | UnsetType = UNSET
    audit_log_opts: dict[str, str] | UnsetType = UNSET
    insecure_registries: list[str] | UnsetType = UNSET
    registry_mirrors: list[str] | UnsetType = UNSET
    max_concurrent_downloads: int | UnsetType = UNSET
    max_concurrent_uploads: int | UnsetType = UNSET
    max_download_attempts: int | UnsetType = UNSET
    image_gc: ImageGcOption | UnsetType = UNSET
    kept_logs: KeptLogsOption | UnsetType = UNSET
    image_peer_port: int | UnsetType = UNSET
    trust_policy: str | UnsetType = UNSET
    swarm_default_advertise_addr: str | UnsetType = UNSET
    auto_unlock: AutoUnlockSettings | UnsetType = UNSET
    allow_service_privileges: list[str] | UnsetType = UNSET
    node_generic_resources: list[str] | UnsetType = UNSET


KEYS = frozenset(DaemonOptions.__struct_encode_fields__)
