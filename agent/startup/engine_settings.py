"""Convert the daemon's options to the engine's settings, and validate them."""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import UNSET

from agent.startup.builder_options import to_builder_settings
from agent.startup.core.generic_resources import parse_generic_resources
from agent.startup.image_gc_options import to_image_gc_settings
from agent.startup.kept_log_options import to_kept_log_settings
from agent.startup.options import DaemonOptions
from engine.logs.core.log_drivers import REMOTE_DRIVERS
from engine.logs.core.log_options import check_log_config
from engine.settings import AddressPool, RuntimeBinary, Settings
from skep.api.data_root import DOCKER_PATHS_VARIABLE
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.host_access import Privilege
from skep.api.plugins.names import is_plugin_name
from skep.api.types.containers import LogConfig
from skep.api.types.distribution.trust import TrustPolicy
from skep.client.policy_file import read_policy_file
from skep.registry.core.settings import parse_insecure_registries, parse_mirrors

_INTERFACE_NAME = re.compile(r"[A-Za-z0-9_.-]{1,15}")
_NFTABLES_TABLE_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,31}")
_SIZE = re.compile(r"([0-9]{1,15})\s*([kmgt]?)(?:i?b)?", re.IGNORECASE)
_UNIT_SHIFTS = {"": 0, "k": 10, "m": 20, "g": 30, "t": 40}
_MAX_PORT = 65535
_MIN_GATEWAY_LOG_BYTES = 1 << 20
_MIN_MTU = 68


class InvalidConfiguration(InvalidArgument):
    """The configuration file or a flag is invalid; the message names the file and the key."""


def or_default(value: Any, default: Any) -> Any:
    """Return an option's value, or the default if it is unset."""
    return default if value is UNSET else value


_SHARED_FIELD_NAMES = frozenset(field.name for field in fields(Settings)) & frozenset(
    DaemonOptions.__struct_fields__
)


def build_settings(options: DaemonOptions) -> Settings:
    """Return the engine's settings. An option that has a setting's name is copied unchanged."""
    values: dict[str, Any] = {}
    for name in _SHARED_FIELD_NAMES:
        value = getattr(options, name)
        if value is not UNSET:
            values[name] = tuple(value) if isinstance(value, list) else value
    for name, (target, convert) in _CONVERTERS.items():
        value = getattr(options, name)
        if value is not UNSET:
            values[target or name] = convert(value)
    if or_default(options.features, {}).get("cdi") is False:
        values["cdi_spec_dirs"] = ()
    if options.host_gateway_ip is not UNSET:
        values.setdefault("host_gateway_ips", (options.host_gateway_ip,))
    values.setdefault("docker_paths", os.environ.get(DOCKER_PATHS_VARIABLE) == "1")
    values.setdefault("json_log_files", values["docker_paths"])
    settings = Settings(**values)
    _check_names(settings)
    _check_runtime(settings)
    _check_addresses(settings)
    _check_numbers(settings)
    _check_choices(settings)
    _check_userns_remap(settings)
    _check_logs(settings)
    _check_audit_log(settings)
    _check_authorization_plugins(settings)
    return settings


def _parse_absolute_path(text: str) -> Path:
    path = Path(text)
    if not path.is_absolute():
        raise InvalidConfiguration(f"data-root and exec-root must be absolute paths: {text}")
    return path


def _parse_cdi_spec_dirs(paths: Iterable[str]) -> tuple[Path, ...]:
    for path in paths:
        if not Path(path).is_absolute():
            raise InvalidConfiguration(f"cdi-spec-dirs: not an absolute path: {path}")
    return tuple(map(Path, paths))


def _parse_runtimes(options: Mapping[str, Any]) -> dict[str, RuntimeBinary]:
    configured = {
        name: RuntimeBinary(option.path, tuple(option.runtime_args))
        for name, option in options.items()
    }
    return {**Settings().runtimes, **configured}


def _parse_cgroup_driver(exec_opts: list[str]) -> str:
    choices = ("native.cgroupdriver=cgroupfs", "native.cgroupdriver=systemd")
    for option in exec_opts:
        check_choice("exec-opts", option, choices)
    return exec_opts[-1].partition("=")[2] if exec_opts else ""


def _parse_pools(options: Iterable[Any]) -> tuple[AddressPool, ...]:
    pools = []
    for option in options:
        network = ipaddress.ip_network(option.base)
        if not network.prefixlen <= option.size <= network.max_prefixlen:
            raise InvalidConfiguration(
                f"default-address-pools: size {option.size} does not fit {option.base}"
            )
        pools.append(AddressPool(str(network), option.size))
    return tuple(pools)


def _parse_size(key: str, value: str | int) -> int:
    if isinstance(value, int):
        return value
    match = _SIZE.fullmatch(value.strip())
    if match is None:
        raise InvalidConfiguration(f"{key}: invalid size: {value!r}")
    return int(match[1]) << _UNIT_SHIFTS[match[2].lower()]


def _read_trust_policy(path: str) -> TrustPolicy:
    # The engine imports it anyway, but only after the daemon has spawned its manager.
    from skep.signatures.verifier import validate_installed_policy  # noqa: PLC0415

    if not Path(path).is_absolute():
        raise InvalidConfiguration(f"trust-policy: not an absolute path: {path}")
    try:
        return validate_installed_policy(read_policy_file(path, TrustPolicy))
    except SkepError as error:
        raise InvalidConfiguration(f"trust-policy: {error.message}") from error


# Maps each option to its setting's name ("" if it is the same) and to the converter of its value.
_CONVERTERS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "builder": ("", to_builder_settings),
    "image_gc": ("", to_image_gc_settings),
    "kept_logs": ("", to_kept_log_settings),
    "data_root": ("", _parse_absolute_path),
    "exec_root": ("", _parse_absolute_path),
    "exec_opts": ("cgroup_driver", _parse_cgroup_driver),
    "runtimes": ("", _parse_runtimes),
    "default_shm_size": ("", partial(_parse_size, "default-shm-size")),
    "gateway_log_size": ("", partial(_parse_size, "gateway-log-size")),
    "shutdown_timeout": ("shutdown_timeout_s", int),
    "default_stop_timeout": ("default_stop_timeout_s", int),
    "default_address_pools": ("address_pools", _parse_pools),
    "ip": ("default_host_ip", str),
    "insecure_registries": ("", parse_insecure_registries),
    "registry_mirrors": ("", parse_mirrors),
    "trust_policy": ("", _read_trust_policy),
    "cdi_spec_dirs": ("", _parse_cdi_spec_dirs),
    "node_generic_resources": ("generic_resources", parse_generic_resources),
}


def get_setting_name(option: str) -> str:
    """Return the name in `Settings` of a field of `DaemonOptions`; not every option has one."""
    return (_CONVERTERS[option][0] if option in _CONVERTERS else "") or option


def _check_names(settings: Settings) -> None:
    if not _INTERFACE_NAME.fullmatch(settings.bridge) or settings.bridge in (".", ".."):
        raise InvalidConfiguration(f"bridge: invalid interface name: {settings.bridge!r}")
    if not _NFTABLES_TABLE_NAME.fullmatch(settings.firewall_table):
        raise InvalidConfiguration(
            f"firewall-table: invalid table name: {settings.firewall_table!r}"
        )
    for label in settings.labels:
        if not label.partition("=")[0]:
            raise InvalidConfiguration(f"labels: not of the form key=value: {label!r}")


def _check_runtime(settings: Settings) -> None:
    if settings.default_runtime not in settings.runtimes:
        raise InvalidConfiguration(
            f"default-runtime: {settings.default_runtime!r} is not among the runtimes: "
            f"{', '.join(sorted(settings.runtimes))}"
        )


def _check_addresses(settings: Settings) -> None:
    for key, text in (("bip", settings.bip), ("bip6", settings.bip6)):
        if text and "/" not in text:
            raise InvalidConfiguration(f"{key}: expected an address with a prefix length: {text}")
        _check_address(key, ipaddress.ip_interface, text)
    _check_address("fixed-cidr", ipaddress.ip_network, settings.fixed_cidr)
    _check_address("fixed-cidr-v6", ipaddress.IPv6Network, settings.fixed_cidr_v6)
    _check_address("default-gateway", ipaddress.IPv4Address, settings.default_gateway)
    _check_address("default-gateway-v6", ipaddress.IPv6Address, settings.default_gateway_v6)
    for address in settings.host_gateway_ips:
        _check_address("host-gateway-ips", ipaddress.ip_address, address)
    _check_address("ip", ipaddress.ip_address, settings.default_host_ip)
    for server in settings.dns:
        _check_address("dns", ipaddress.ip_address, server)


def _check_address(key: str, parse: Callable[[str], object], text: str) -> None:
    try:
        if text:
            parse(text)
    except ValueError as error:
        raise InvalidConfiguration(f"{key}: {error}") from error


def _check_numbers(settings: Settings) -> None:
    if settings.mtu < _MIN_MTU:
        raise InvalidConfiguration(f"mtu: {settings.mtu} is too small")
    for key, number, minimum in (
        ("shutdown-timeout", settings.shutdown_timeout_s, -1),
        ("default-stop-timeout", settings.default_stop_timeout_s, -1),
        ("max-concurrent-downloads", settings.max_concurrent_downloads, 1),
        ("max-concurrent-uploads", settings.max_concurrent_uploads, 1),
        ("max-download-attempts", settings.max_download_attempts, 1),
        ("default-shm-size", settings.default_shm_size, 1),
    ):
        if number < minimum:
            raise InvalidConfiguration(f"{key}: {number} is less than {minimum}")
    if settings.gateway_log_size != 0 and settings.gateway_log_size < _MIN_GATEWAY_LOG_BYTES:
        raise InvalidConfiguration("gateway-log-size: use at least 1m, or 0 for no access log")
    if not 0 <= settings.image_peer_port <= _MAX_PORT:
        raise InvalidConfiguration(f"image-peer-port: {settings.image_peer_port} is not a port")


def _check_choices(settings: Settings) -> None:
    check_choice("default-ipc-mode", settings.default_ipc_mode, ("private", "shareable"))
    check_choice("default-cgroupns-mode", settings.default_cgroupns_mode, ("", "host", "private"))
    for privilege in settings.allow_service_privileges:
        check_choice("allow-service-privileges", privilege, tuple(Privilege))


def _check_userns_remap(settings: Settings) -> None:
    if settings.userns_remap.count(":") > 1 or settings.userns_remap.startswith(":"):
        raise InvalidConfiguration(
            "userns-remap: invalid user/group specification: "
            f"{settings.userns_remap!r}: expected default, user, user:group, uid or uid:gid"
        )


def _check_logs(settings: Settings) -> None:
    try:
        check_log_config(LogConfig(settings.log_driver, dict(settings.log_opts)))
    except InvalidArgument as error:
        raise InvalidConfiguration(f"log-driver, log-opts: {error.message}") from error


def _check_audit_log(settings: Settings) -> None:
    driver = check_choice("audit-log-driver", settings.audit_log_driver, ("", *REMOTE_DRIVERS))
    if settings.audit_log_opts and not driver:
        raise InvalidConfiguration("audit-log-opts: set audit-log-driver as well")
    try:
        check_log_config(LogConfig(driver or "none", dict(settings.audit_log_opts)))
    except InvalidArgument as error:
        raise InvalidConfiguration(f"audit-log-opts: {error.message}") from error


def _check_authorization_plugins(settings: Settings) -> None:
    for name in settings.authorization_plugins:
        if not is_plugin_name(name):
            raise InvalidConfiguration(
                f"authorization-plugins: {name!r} is not the name of a plugin's socket or spec "
                "file, nor of a managed plugin"
            )


def check_choice(key: str, value: str, allowed: tuple[str, ...]) -> str:
    """Return the value if it is allowed. Errors: InvalidConfiguration."""
    if value not in allowed:
        choices = ", ".join(filter(None, allowed))
        raise InvalidConfiguration(f"{key}: {value!r} is not one of {choices}")
    return value
