"""The daemon's configuration: /etc/skep/daemon.json and flags, validated and converted."""

from __future__ import annotations

import platform
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import msgspec
from msgspec import UNSET

from agent.startup.core.daemon_json import decode, describe_type_error
from agent.startup.core.docker_keys import filter_unsupported
from agent.startup.engine_settings import (
    InvalidConfiguration,
    build_settings,
    check_choice,
    or_default,
)
from agent.startup.options import KEYS, DaemonOptions, ProxyOptions
from agent.startup.origin import NEW_ORIGIN, Origin, read_origin
from agent.startup.tls import choose_tls
from engine.runtime.core.seccomp import parse_profile
from engine.settings import Settings
from skep.api.auto_unlock import AutoUnlockSettings
from skep.api.behavior_changes.v0_6 import EMPTIED_CONFIGURATION
from skep.api.errors import InvalidArgument
from skep.api.http.listeners import Address, ListenerAccess, TcpAddress, UnixAddress, parse_address
from skep.registry.core.settings import registry_warnings

DEFAULT_FILE = Path("/etc/skep/daemon.json")
DEFAULT_HOST = "unix:///run/skep.sock"
LOG_LEVELS = ("debug", "info", "warn", "error", "fatal")

# The settings that a reload changes; all others need a restart.
RELOADABLE = (
    "authorization_plugins",
    "allow_service_privileges",
    "builder",
    "debug",
    "image_gc",
    "kept_logs",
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
    "trust_policy",
)

_BUILT_IN_SECCOMP_PROFILES = frozenset({"", "builtin", "unconfined"})
_ANY_KERNEL = (6, 0)  # an arbitrary kernel version, used only to validate a seccomp profile
_NOOP_FEATURES = {
    "buildkit": "clients choose the classic builder with DOCKER_BUILDKIT=0",
    "containerd-snapshotter": "there is one image store",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonConfig:
    """The complete configuration of a daemon."""

    settings: Settings
    addresses: tuple[Address, ...]
    access: ListenerAccess
    has_dashboard: bool = False
    pidfile: Path | None = None
    log_level: str = "info"
    log_format: str = "text"
    default_advertise: str = ""
    auto_unlock: AutoUnlockSettings | None = None
    warnings: tuple[str, ...] = ()
    metrics_address: Address | None = None
    proxies: Mapping[str, str] = field(default_factory=dict)
    origin: Origin = NEW_ORIGIN


ConfigReader = Callable[[], DaemonConfig]


def read_config(
    file: Path | None, flags: Mapping[str, Any], *, must_exist: bool = False
) -> DaemonConfig:
    """Read the configuration file, and override its keys with the flags.

    If `file` is None, the default file is read. A missing file is treated as empty, with a warning
    if it was given explicitly.
    Errors:  InvalidConfiguration.
    """
    path = file or DEFAULT_FILE
    file_values = read_file(path, must_exist=must_exist)
    config = build_with_flags(
        file_values, flags, path, lambda values: build_config(values, path, read_origin)
    )
    warning = "" if file_values else _check_absent_settings(path, file is not None, config.origin)
    return replace(
        config,
        origin=msgspec.structs.replace(config.origin, has_settings=bool(file_values)),
        warnings=(warning, *config.warnings) if warning else config.warnings,
    )


def _check_absent_settings(path: Path, is_explicit: bool, origin: Origin) -> str:
    """Return a warning, or "". Errors: InvalidConfiguration for a file that has become empty.

    A full disk or a power cut empties a file, and the defaults have no policies and keep less.
    """
    consequence = "only flags and defaults are used"
    if not path.exists():
        is_expected = is_explicit or origin.has_settings
        return f"config-file: {path} does not exist; {consequence}" if is_expected else ""
    if not origin.has_settings or path.read_bytes().strip():
        return ""
    problem = f"{path} is empty, but had settings at the last start"
    if EMPTIED_CONFIGURATION.is_disabled_at(origin.compatibility_level):
        return f"config-file: {problem}; {consequence}"
    raise InvalidConfiguration(f"{problem}: put them back, or write {{}} to use the defaults")


def build_with_flags(
    file_values: Mapping[str, Any],
    flags: Mapping[str, Any],
    file: Path,
    build: Callable[[dict[str, Any]], DaemonConfig],
) -> DaemonConfig:
    """Build the configuration from a file's values and the flags; report keys that flags override.

    Errors:  InvalidConfiguration.
    """
    notes = [
        f"{key}: a flag of the command line overrides this key of {file}"
        for key, value in flags.items()
        if _is_overridden(key, file_values.get(key), value)
    ]
    try:
        config = build({**file_values, **flags})
    except InvalidConfiguration as error:
        if not notes:
            raise
        raise InvalidConfiguration("\n".join([error.message, *notes])) from error
    return replace(config, warnings=(*notes, *config.warnings))


def _is_overridden(key: str, in_file: object, in_flag: object) -> bool:
    """Return whether a flag overrides or drops any value that the file sets."""
    if isinstance(in_file, list) and isinstance(in_flag, list):
        return any(item not in in_flag for item in in_file)
    if isinstance(in_file, dict) and isinstance(in_flag, dict):
        return any(in_flag.get(name) != item for name, item in in_file.items())
    return in_file is not None and not _is_empty(key, in_file) and in_file != in_flag


def read_file(file: Path, *, must_exist: bool = False) -> dict[str, Any]:
    """Parse a configuration file. Errors: InvalidConfiguration, which names the file and key."""
    try:
        values = decode(file.read_bytes())
        filter_unsupported(values, KEYS)
    except FileNotFoundError as error:
        if must_exist:
            raise InvalidConfiguration(f"cannot read {file}: {error.strerror}") from error
        return {}
    except OSError as error:
        raise InvalidConfiguration(f"cannot read {file}: {error.strerror}") from error
    except InvalidArgument as error:
        raise InvalidConfiguration(f"{file}: {error.message}") from error
    return values


def build_config(
    values: Mapping[str, Any],
    file: Path = DEFAULT_FILE,
    get_origin: Callable[[Path], Origin] = lambda _: NEW_ORIGIN,
) -> DaemonConfig:
    """Build the configuration from the values of daemon.json, treating empty values as unset.

    A value that an earlier release accepted causes at most a warning, never an error.
    `get_origin` returns a data root's `Origin`: its legacy defaults (see `agent.startup.origin`).
    Errors:  InvalidConfiguration.
    """
    options, ignored_key_warnings = _convert_options(values, file)
    try:
        settings = build_settings(options)
        addresses = tuple(map(parse_address, or_default(options.hosts, [DEFAULT_HOST])))
        origin = get_origin(settings.data_root)
        tls, tls_warning = choose_tls(options, origin)
        has_tcp = not all(isinstance(address, UnixAddress) for address in addresses)
        allows_anonymous_tls = options.tlsverify is UNSET and tls is not None and not tls.verify
        match_any_port = not origin.has_exact_registry_ports
        return DaemonConfig(
            settings=replace(settings, is_insecure_on_any_port=match_any_port),
            addresses=addresses,
            access=ListenerAccess(
                group=or_default(options.group, ""),
                tls=tls,
                allow_plain_tcp=or_default(options.allow_plain_tcp, default=False),
            ),
            # Permanently disable legacy anonymous TLS once the daemon has started without it, so
            # that a CA file that goes missing later does not open the port to anonymous clients.
            origin=msgspec.structs.replace(origin, allows_anonymous_tls=allows_anonymous_tls),
            has_dashboard=_check_dashboard(options, has_tls_port=has_tcp and tls is not None),
            pidfile=Path(options.pidfile) if options.pidfile else None,
            log_level=check_choice("log-level", or_default(options.log_level, "info"), LOG_LEVELS),
            log_format=check_choice(
                "log-format", or_default(options.log_format, "text"), ("text", "json")
            ),
            default_advertise=or_default(options.swarm_default_advertise_addr, ""),
            auto_unlock=or_default(options.auto_unlock, None),
            warnings=(
                *([tls_warning] if tls_warning and has_tcp else []),
                *registry_warnings(
                    or_default(options.insecure_registries, []),
                    or_default(options.registry_mirrors, []),
                    match_any_port=match_any_port,
                ),
                *_check_labels(settings),
                *_check_seccomp_profile(settings),
                *ignored_key_warnings,
                *_check_features(options),
            ),
            proxies=_to_proxy_environment(or_default(options.proxies, ProxyOptions())),
            metrics_address=_parse_metrics_address(or_default(options.metrics_addr, "")),
        )
    except InvalidConfiguration:
        raise
    except (InvalidArgument, ValueError) as error:
        raise InvalidConfiguration(f"invalid configuration: {error}") from error


def _convert_options(values: Mapping[str, Any], file: Path) -> tuple[DaemonOptions, Sequence[str]]:
    """Return the typed options, and warnings about ignored keys. Errors: InvalidConfiguration."""
    nonempty_values = {key: value for key, value in values.items() if not _is_empty(key, value)}
    try:
        nonempty_values, ignored_key_warnings = filter_unsupported(nonempty_values, KEYS)
        options = msgspec.convert(nonempty_values, DaemonOptions)
    except msgspec.ValidationError as error:
        raise InvalidConfiguration(
            f"{file}: {describe_type_error(error, nonempty_values)}"
        ) from error
    except InvalidArgument as error:
        raise InvalidConfiguration(f"{file}: {error.message}") from error
    return options, ignored_key_warnings


def apply_reload(current: Settings, new: Settings) -> Settings:
    """Return the settings in force after a reload."""
    return replace(current, **{name: getattr(new, name) for name in RELOADABLE})


def _is_empty(key: str, value: object) -> bool:
    return value in ("", [], {}) or (key == "mtu" and value == 0)


def _check_dashboard(options: DaemonOptions, *, has_tls_port: bool) -> bool:
    """Return whether the dashboard is enabled; it requires TLS. Errors: InvalidConfiguration."""
    is_on = options.dashboard is True
    if is_on and not has_tls_port:
        raise InvalidConfiguration(
            "dashboard: it needs a TLS port: add tcp://HOST:PORT to hosts, and set tlsverify, "
            "tlscert and tlskey"
        )
    return is_on


def _check_features(options: DaemonOptions) -> list[str]:
    """Return a warning for each entry of `features` that has no effect in Skep."""
    return [
        f"features: {name} changes nothing: {_NOOP_FEATURES.get(name, 'there is no such feature')}"
        for name in sorted(or_default(options.features, {}))
        if name != "cdi"
    ]


def _to_proxy_environment(options: ProxyOptions) -> dict[str, str]:
    """Return the environment variables for these proxies."""
    variables = {
        "HTTP_PROXY": options.http_proxy,
        "HTTPS_PROXY": options.https_proxy,
        "NO_PROXY": options.no_proxy,
    }
    return {name: value for name, value in variables.items() if value}


def _check_labels(settings: Settings) -> Iterator[str]:
    values: dict[str, str] = {}
    for label in settings.labels:
        key, _, value = label.partition("=")
        if values.setdefault(key, value) != value:
            yield f"labels: {key} has two values: {values[key]}, {value}"


def _check_seccomp_profile(settings: Settings) -> Iterator[str]:
    profile = settings.seccomp_profile
    if profile in _BUILT_IN_SECCOMP_PROFILES:
        return
    effect = "containers that use this profile will not start"
    try:
        text = Path(profile).read_text(encoding="utf-8", errors="replace")
        parse_profile(text, frozenset(), platform.machine(), _ANY_KERNEL)
    except OSError as error:
        yield f"seccomp-profile: cannot read {profile}: {error.strerror}; {effect}"
    except InvalidArgument as error:
        yield f"seccomp-profile: {profile}: {error.message}; {effect}"


def _parse_metrics_address(text: str) -> Address | None:
    address = parse_address(f"tcp://{text}") if text else None
    if isinstance(address, TcpAddress) and address.port is None:
        raise InvalidConfiguration(f"metrics-addr: expected an address and a port: {text}")
    return address
