"""Describe the daemon's settings. A text is hidden unless its setting is on the allow-list."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any, Final

import msgspec

from agent.startup.config import DaemonConfig
from engine.settings import Settings
from skep.api.access.redaction import HIDDEN

_PLAIN_SETTINGS: Final = frozenset(
    """
    data_root exec_root api_sockets allow_service_privileges bridge bip bip6 fixed_cidr
    fixed_cidr_v6 default_gateway default_gateway_v6 default_host_ip firewall_table address_pools
    dns dns_opts dns_search host_gateway_ips default_runtime monitor_path monitor_cgroup init_path
    cgroup_parent cgroup_driver default_ulimits userns_remap seccomp_profile default_ipc_mode
    cdi_spec_dirs default_cgroupns_mode log_driver audit_log_driver authorization_plugins
    """.split()  # noqa: SIM905 - a list would take a line for each name
)


def describe_settings(config: DaemonConfig, current: Settings) -> dict[str, Any]:
    """Return the daemon's own options, and the engine's settings as of the last reload."""
    described = {
        "hosts": [str(address) for address in config.addresses],
        "log_level": config.log_level,
        "log_format": config.log_format,
        "default_advertise": config.default_advertise,
        "proxies": _hide_texts(config.proxies),
        "has_tls": config.access.tls is not None,
        "has_dashboard": config.has_dashboard,
        "has_auto_unlock": config.auto_unlock is not None,
        "has_metrics": config.metrics_address is not None,
    }
    return described | {
        name: msgspec.to_builtins(value, enc_hook=str)
        if name in _PLAIN_SETTINGS
        else _hide_texts(value)
        for name, value in _to_mapping(current).items()
    }


def _hide_texts(value: object) -> object:
    """Keep only numbers, booleans, and the keys of maps."""
    if value is None or isinstance(value, int | float):
        return value
    if is_dataclass(value):
        value = _to_mapping(value)
    if isinstance(value, Mapping):
        return {key: _hide_texts(item) for key, item in value.items()}
    if isinstance(value, tuple):
        return [_hide_texts(item) for item in value]
    return HIDDEN if value else ""


def _to_mapping(settings: Any) -> dict[str, Any]:
    return {field.name: getattr(settings, field.name) for field in fields(settings)}
