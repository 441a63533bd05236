"""The daemon's configuration: /etc/skep/daemon.json and flags, checked and put in our own types."""

from __future__ import annotations

import ipaddress
import platform
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any

import msgspec
from msgspec import UNSET

from agent.core.daemon_json import decode, describe_type_error
from agent.core.docker_keys import SELINUX, filter_unsupported
from agent.core.generic_resources import parse_generic_resources
from agent.startup.builder_options import builder_settings
from agent.startup.options import KEYS, DaemonOptions, ProxyOptions
from agent.startup.origin import Origin, read_origin
from agent.startup.tls import choose_tls
from api.errors import InvalidArgument
from api.http.listeners import Access, Address, TcpAddress, UnixAddress, parse_address
from api.types.containers import LogConfig
from engine.core.images.registry_settings import read_insecure, read_mirrors, registry_warnings
from engine.core.logs.log_options import check_log
from engine.core.runtime.seccomp import parse_profile
from engine.settings import AddressPool, RuntimeBinary, Settings

DEFAULT_FILE = Path("/etc/skep/daemon.json")
DEFAULT_HOST = "unix:///run/skep.sock"
LOG_LEVELS = ("debug", "info", "warn", "error", "fatal")

# What a reload changes; all else needs a restart.
RELOADABLE = (
    "builder",
    "debug",
    "labels",
    "live_restore",
    "shutdown_timeout_s",
    "default_runtime",
    "runtimes",
    "insecure_registries",
    "registry_mirrors",
    "max_concurrent_downloads",
    "max_concurrent_uploads",
    "max_download_attempts",
)

_INTERFACE = re.compile(r"[A-Za-z0-9_.-]{1,15}")
_TABLE = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,31}")
_SIZE = re.compile(r"([0-9]{1,15})\s*([kmgt]?)(?:i?b)?", re.IGNORECASE)
_UNITS = {"": 0, "k": 10, "m": 20, "g": 30, "t": 40}
_MINIMUM_MTU = 68
_SELINUX_FILES = Path("/sys/fs/selinux")
_BUILT_IN_PROFILES = frozenset({"", "builtin", "unconfined"})
_ANY_KERNEL = (6, 0)
_FEATURES = {
    "buildkit": "docker build works either way",
    "containerd-snapshotter": "there is one image store",
}


class InvalidConfiguration(InvalidArgument):
    """File or flags cannot be used; the message names the file and the key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonConfig:
    """All that the daemon is started with."""

    settings: Settings
    addresses: tuple[Address, ...]
    access: Access
    pidfile: Path | None = None
    log_level: str = "info"
    log_format: str = "text"
    default_advertise: str = ""
    warnings: tuple[str, ...] = ()
    metrics_address: Address | None = None
    proxies: Mapping[str, str] = field(default_factory=dict)
    origin: Origin = field(default_factory=Origin)


def read_config(
    file: Path | None, flags: Mapping[str, Any], *, must_exist: bool = False
) -> DaemonConfig:
    """Merge file and flags: flags win, key by key.

    Without a file the usual one is read. A missing file counts as empty, with a warning if it
    was named.
    Errors:  InvalidConfiguration.
    """
    where = file or DEFAULT_FILE
    config = make_config({**read_file(where, must_exist=must_exist), **flags}, where, read_origin)
    if file is None or file.exists():
        return config
    warning = f"config-file: {file} does not exist; only flags and defaults are used"
    return replace(config, warnings=(warning, *config.warnings))


def read_file(file: Path, *, must_exist: bool = False) -> dict[str, Any]:
    """Return the file's keys and values. Errors: InvalidConfiguration naming file and keys."""
    try:
        found = decode(file.read_bytes())
    except FileNotFoundError as error:
        if must_exist:
            raise InvalidConfiguration(f"cannot read {file}: {error.strerror}") from error
        return {}
    except OSError as error:
        raise InvalidConfiguration(f"cannot read {file}: {error.strerror}") from error
    except InvalidArgument as error:
        raise InvalidConfiguration(f"{file}: {error.message}") from error
    try:
        filter_unsupported(found, KEYS, _absent())
    except InvalidArgument as error:
        raise InvalidConfiguration(f"{file}: {error.message}") from error
    return found


def make_config(
    given: Mapping[str, Any],
    file: Path = DEFAULT_FILE,
    origin_of: Callable[[Path], Origin] = lambda _: Origin(),
) -> DaemonConfig:
    """Return the configuration that these keys make; empty values stand for the defaults.

    A value with which an earlier release started gets a warning, never an error.
    origin_of: returns the origin of a data root.
    Errors:  InvalidConfiguration.
    """
    said = {key: value for key, value in given.items() if not _is_empty(key, value)}
    try:
        said, without_effect = filter_unsupported(said, KEYS, _absent())
        options = msgspec.convert(said, DaemonOptions)
    except msgspec.ValidationError as error:
        raise InvalidConfiguration(f"{file}: {describe_type_error(error, said)}") from error
    except InvalidArgument as error:
        raise InvalidConfiguration(f"{file}: {error.message}") from error
    try:
        settings = _settings(options)
        addresses = tuple(map(parse_address, _or(options.hosts, [DEFAULT_HOST])))
        origin = origin_of(settings.data_root)
        tls, tls_warning = choose_tls(options, origin)
        has_tcp = not all(isinstance(address, UnixAddress) for address in addresses)
        is_anonymous = options.tlsverify is UNSET and tls is not None and not tls.verify
        is_any_port = not origin.has_exact_registry_ports
        return DaemonConfig(
            settings=replace(settings, is_insecure_on_any_port=is_any_port),
            addresses=addresses,
            access=Access(
                group=_or(options.group, ""),
                tls=tls,
                allow_plain_tcp=_or(options.allow_plain_tcp, default=False),
            ),
            # After one start with other settings, a lost file no longer opens the port.
            origin=msgspec.structs.replace(origin, allows_anonymous_tls=is_anonymous),
            pidfile=Path(options.pidfile) if options.pidfile else None,
            log_level=_one_of("log-level", _or(options.log_level, "info"), LOG_LEVELS),
            log_format=_one_of("log-format", _or(options.log_format, "text"), ("text", "json")),
            default_advertise=_or(options.swarm_default_advertise_addr, ""),
            warnings=(
                *([tls_warning] if tls_warning and has_tcp else []),
                *registry_warnings(
                    _or(options.insecure_registries, []),
                    _or(options.registry_mirrors, []),
                    is_any_port=is_any_port,
                ),
                *_label_warnings(settings),
                *_seccomp_warnings(settings),
                *without_effect,
                *_unknown_features(options),
            ),
            proxies=_proxies(_or(options.proxies, ProxyOptions())),
            metrics_address=_metrics_address(_or(options.metrics_addr, "")),
        )
    except InvalidConfiguration:
        raise
    except (InvalidArgument, ValueError) as error:
        raise InvalidConfiguration(f"invalid configuration: {error}") from error


def reloaded(current: Settings, fresh: Settings) -> Settings:
    """Return the settings in force after a reload."""
    return replace(current, **{name: getattr(fresh, name) for name in RELOADABLE})


def _absent() -> frozenset[str]:
    return frozenset() if _SELINUX_FILES.is_dir() else frozenset({SELINUX})


def _is_empty(key: str, value: object) -> bool:
    return value in ("", [], {}) or (key == "mtu" and value == 0)


def _or(value: Any, default: Any) -> Any:
    return default if value is UNSET else value


_SAME_NAMES = frozenset(field.name for field in fields(Settings)) & frozenset(
    DaemonOptions.__struct_fields__
)


def _settings(options: DaemonOptions) -> Settings:
    """Return the engine's settings; keys of the same name are taken over as they are."""
    given: dict[str, Any] = {}
    for name in _SAME_NAMES:
        value = getattr(options, name)
        if value is not UNSET:
            given[name] = tuple(value) if isinstance(value, list) else value
    for name, (target, make) in _RENAMED.items():
        value = getattr(options, name)
        if value is not UNSET:
            given[target or name] = make(value)
    if _or(options.features, {}).get("cdi") is False:
        given["cdi_spec_dirs"] = ()
    if options.host_gateway_ip is not UNSET:
        given.setdefault("host_gateway_ips", (options.host_gateway_ip,))
    settings = Settings(**given)
    for check in _CHECKS:
        check(settings)
    return settings


def _unknown_features(options: DaemonOptions) -> list[str]:
    """Return a line for each feature of Docker's that is no choice here."""
    return [
        f"features: {name} changes nothing: {_FEATURES.get(name, 'there is no such choice')}"
        for name in sorted(_or(options.features, {}))
        if name != "cdi"
    ]


def _proxies(options: ProxyOptions) -> dict[str, str]:
    """Return the variables of the environment that these proxies stand for."""
    named = {
        "HTTP_PROXY": options.http_proxy,
        "HTTPS_PROXY": options.https_proxy,
        "NO_PROXY": options.no_proxy,
    }
    return {name: value for name, value in named.items() if value}


def _absolute(text: str) -> Path:
    path = Path(text)
    if not path.is_absolute():
        raise InvalidConfiguration(f"data-root and exec-root must be absolute paths: {text}")
    return path


def _directories(texts: Iterable[str]) -> tuple[Path, ...]:
    for text in texts:
        if not Path(text).is_absolute():
            raise InvalidConfiguration(f"cdi-spec-dirs: not an absolute path: {text}")
    return tuple(map(Path, texts))


def _runtimes(options: Mapping[str, Any]) -> dict[str, RuntimeBinary]:
    named = {name: RuntimeBinary(it.path, tuple(it.runtime_args)) for name, it in options.items()}
    return {**Settings().runtimes, **named}


def _pools(options: Iterable[Any]) -> tuple[AddressPool, ...]:
    pools = []
    for option in options:
        network = ipaddress.ip_network(option.base)
        if not network.prefixlen <= option.size <= network.max_prefixlen:
            raise InvalidConfiguration(
                f"default-address-pools: size {option.size} does not fit {option.base}"
            )
        pools.append(AddressPool(str(network), option.size))
    return tuple(pools)


def _bytes(value: str | int) -> int:
    if isinstance(value, int):
        return value
    found = _SIZE.fullmatch(value.strip())
    if found is None:
        raise InvalidConfiguration(f"default-shm-size: invalid size: {value!r}")
    return int(found[1]) << _UNITS[found[2].lower()]


def _identity(value: Any) -> Any:
    return value


_RENAMED: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "builder": ("", builder_settings),
    "data_root": ("", _absolute),
    "exec_root": ("", _absolute),
    "runtimes": ("", _runtimes),
    "default_shm_size": ("", _bytes),
    "shutdown_timeout": ("shutdown_timeout_s", _identity),
    "default_stop_timeout": ("default_stop_timeout_s", _identity),
    "default_address_pools": ("address_pools", _pools),
    "ip": ("default_host_ip", _identity),
    "insecure_registries": ("", read_insecure),
    "registry_mirrors": ("", read_mirrors),
    "cdi_spec_dirs": ("", _directories),
    "node_generic_resources": ("generic_resources", parse_generic_resources),
}


def _check_names(settings: Settings) -> None:
    if not _INTERFACE.fullmatch(settings.bridge) or settings.bridge in (".", ".."):
        raise InvalidConfiguration(f"bridge: not a name of an interface: {settings.bridge!r}")
    if not _TABLE.fullmatch(settings.firewall_table):
        raise InvalidConfiguration(f"firewall-table: not a name: {settings.firewall_table!r}")
    for label in settings.labels:
        if not label.partition("=")[0]:
            raise InvalidConfiguration(f"labels: not of the form key=value: {label!r}")


def _label_warnings(settings: Settings) -> Iterator[str]:
    values: dict[str, str] = {}
    for label in settings.labels:
        key, _, value = label.partition("=")
        if values.setdefault(key, value) != value:
            yield f"labels: {key} has two values: {values[key]}, {value}"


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
        _parse(key, ipaddress.ip_interface, text)
    _parse("fixed-cidr", ipaddress.ip_network, settings.fixed_cidr)
    _parse("fixed-cidr-v6", ipaddress.IPv6Network, settings.fixed_cidr_v6)
    _parse("default-gateway", ipaddress.IPv4Address, settings.default_gateway)
    _parse("default-gateway-v6", ipaddress.IPv6Address, settings.default_gateway_v6)
    for address in settings.host_gateway_ips:
        _parse("host-gateway-ips", ipaddress.ip_address, address)
    _parse("ip", ipaddress.ip_address, settings.default_host_ip)
    for server in settings.dns:
        _parse("dns", ipaddress.ip_address, server)


def _parse(key: str, read: Callable[[str], object], text: str) -> None:
    try:
        if text:
            read(text)
    except ValueError as error:
        raise InvalidConfiguration(f"{key}: {error}") from error


def _check_numbers(settings: Settings) -> None:
    if settings.mtu < _MINIMUM_MTU:
        raise InvalidConfiguration(f"mtu: {settings.mtu} is too small")
    for key, number, least in (
        ("shutdown-timeout", settings.shutdown_timeout_s, -1),
        ("default-stop-timeout", settings.default_stop_timeout_s, -1),
        ("max-concurrent-downloads", settings.max_concurrent_downloads, 1),
        ("max-concurrent-uploads", settings.max_concurrent_uploads, 1),
        ("max-download-attempts", settings.max_download_attempts, 1),
        ("default-shm-size", settings.default_shm_size, 1),
    ):
        if number < least:
            raise InvalidConfiguration(f"{key}: {number} is less than {least}")


def _check_modes(settings: Settings) -> None:
    _one_of("default-ipc-mode", settings.default_ipc_mode, ("private", "shareable"))
    _one_of("default-cgroupns-mode", settings.default_cgroupns_mode, ("", "host", "private"))


def _check_remap(settings: Settings) -> None:
    if settings.userns_remap.count(":") > 1 or settings.userns_remap.startswith(":"):
        raise InvalidConfiguration(
            "userns-remap: invalid user/group specification: "
            f"{settings.userns_remap!r}: expected default, user, user:group, uid or uid:gid"
        )


def _check_logs(settings: Settings) -> None:
    try:
        check_log(LogConfig(settings.log_driver, dict(settings.log_opts)))
    except InvalidArgument as error:
        raise InvalidConfiguration(f"log-driver, log-opts: {error.message}") from error


def _seccomp_warnings(settings: Settings) -> Iterator[str]:
    profile = settings.seccomp_profile
    if profile in _BUILT_IN_PROFILES:
        return
    effect = "containers that use this profile will not start"
    try:
        text = Path(profile).read_text(encoding="utf-8", errors="replace")
        parse_profile(text, frozenset(), platform.machine(), _ANY_KERNEL)
    except OSError as error:
        yield f"seccomp-profile: cannot read {profile}: {error.strerror}; {effect}"
    except InvalidArgument as error:
        yield f"seccomp-profile: {profile}: {error.message}; {effect}"


_CHECKS = (
    _check_names,
    _check_runtime,
    _check_addresses,
    _check_numbers,
    _check_modes,
    _check_remap,
    _check_logs,
)


def _metrics_address(text: str) -> Address | None:
    address = parse_address(f"tcp://{text}") if text else None
    if isinstance(address, TcpAddress) and address.port is None:
        raise InvalidConfiguration(f"metrics-addr: expected an address and a port: {text}")
    return address


def _one_of(key: str, value: str, allowed: tuple[str, ...]) -> str:
    if value not in allowed:
        shown = ", ".join(filter(None, allowed))
        raise InvalidConfiguration(f"{key}: {value!r} is none of {shown}")
    return value
