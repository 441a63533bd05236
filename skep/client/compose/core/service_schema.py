"""Schema of a service in a compose file: Docker's format 3.13, and the Compose specification."""

from __future__ import annotations

import re
from typing import Any, Final

from skep.client.compose.core import readers as r
from skep.client.compose.core.build_schema import create_build_reader
from skep.client.compose.core.commands import read_command, read_health_test
from skep.client.compose.core.env_secrets import secret_or_file_reader
from skep.client.compose.core.host_access import (
    DEVICE_REQUESTS,
    read_device,
    read_gpus,
    read_namespace,
)
from skep.client.compose.core.label_blocks import label_block_of
from skep.client.compose.core.mounts import read_mount, read_tmpfs
from skep.client.compose.core.ports import read_ports
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.security import read_security_option
from skep.client.compose.core.support import (
    by_stack_defaults,
    compose_only,
    forces_compose,
    ignored,
    ignored_by_docker,
    read_ignored_silently,
    refused,
)
from skep.client.compose.core.values import Value

_RESTART: Final = re.compile(r"|no|always|unless-stopped|on-failure(?::[0-9]{0,9})?")
_CONDITIONS: Final = {"no": "none", "always": "any", "unless-stopped": "any"}
_VALUES_PER_SERVICE: Final = 40  # even the smallest service becomes a whole spec
_NO_FIXED_ADDRESS: Final = (
    "the managers assign the addresses of tasks; remove it, and connect to the service by its name"
)
_NO_HOOKS: Final = "a service has no hooks"
_USE_CPUS: Final = "limit a service's CPU time with cpus"

TEXTS: Final = r.list_of(r.read_text)
LABELS: Final = r.assignments("")


def _read_restart(value: Value) -> str:
    policy = "no" if value.as_scalar() is False else value.as_text()
    if not _RESTART.fullmatch(policy):
        raise InvalidValue("must be one of no, always, unless-stopped, on-failure, on-failure:N")
    return policy


def _read_restart_condition(value: Value) -> str:
    """Read a swarm restart condition, or a `restart` value, which Compose also accepts here."""
    word = "no" if value.as_scalar() is False else value.as_text().lower()
    return _CONDITIONS.get(word) or r.one_of("none", "on-failure", "any")(value)


def _read_extra_hosts(value: Value) -> list[str]:
    """Read `extra_hosts` into lines of /etc/hosts."""
    if value.is_mapping:
        addresses = r.dictionary_of(r.one_or_list_of(r.read_text))(value)
        # Match Docker, which sorts the entries as `HOST:ADDRESS` strings.
        hosts = sorted(addresses, key=lambda host: f"{host}:")
        pairs = [(host, address) for host in hosts for address in addresses[host]]
    else:
        pairs = r.list_of(_read_host)(value)
    pairs = [(host, address.strip()) for host, text in pairs for address in text.split(",")]
    return [f"{address.strip('[]')} {host}" for host, address in pairs if address]


def _read_host(value: Value) -> tuple[str, str]:
    text = value.as_text()
    host, _, address = text.partition("=" if "=" in text else ":")
    if not address:
        raise InvalidValue("must be HOST=ADDRESS")
    return host, address


def _read_ulimit(value: Value) -> tuple[int, int]:
    """Read a soft and a hard limit."""
    if not value.is_mapping:
        return r.read_int(value), r.read_int(value)
    keys = {"soft": r.read_int, "hard": r.read_int}
    limits = r.section_of(keys, required=keys)(value)
    return limits.get("soft", 0), limits.get("hard", 0)


def _read_network_mode(value: Value) -> Any:
    match value.as_text():
        case "host":
            return ignored_by_docker(r.read_text)(value)
        case "bridge" | "default" if value.report.has_new_defaults:
            return read_ignored_silently(value)
        case "bridge" | "default":
            return ignored("the service joins the stack's networks")(value)
        case "none":
            reason = "the service would have a network; use one with `internal: true`"
            return refused(reason, even_if_docker_ignores=True)(value)
        case _:
            remedy = "run both programs in one image, or connect to the other service by its name"
            return refused(f"each task has its own namespaces; {remedy}")(value)


def _read_attachment(value: Value) -> Any:
    attachment = _ATTACHMENT(value)
    if value.is_mapping:  # in Docker's merge, even an empty mapping replaces the aliases
        attachment.setdefault("aliases", [])
    return attachment


def _read_links(value: Value) -> Any:
    if any(":" in link for link in TEXTS(value)):
        return refused("give the other service an alias under its networks")(value)
    return ignored("services on one network reach each other by name")(value)


_FILE_REFERENCES: Final = r.list_of(
    r.short_or_long(
        r.shorthand_for("source"),
        r.section_of(
            {
                **dict.fromkeys(("source", "target", "uid", "gid"), r.read_text),
                "mode": r.read_file_mode,
            },
            required=["source"],
            docker_allows_others=True,
        ),
    )
)
_ENV_FILE: Final = r.section_of(
    {"path": r.read_path, "required": r.read_bool, "format": r.one_of("raw")}, required=["path"]
)
_EXTENDS: Final = r.section_of({"service": r.read_text, "file": r.read_path}, required=["service"])
_DEPENDENCY: Final = r.section_of(
    {
        "condition": r.one_of(
            "service_started", "service_healthy", "service_completed_successfully"
        ),
        "required": r.read_bool,
        "restart": ignored("an update of a dependency does not restart the service", "false"),
    }
)
_ATTACHMENT: Final = r.section_of(
    {
        "aliases": TEXTS,
        "driver_opts": LABELS,
        "ipv4_address": refused(_NO_FIXED_ADDRESS),
        "ipv6_address": refused(_NO_FIXED_ADDRESS),
        "link_local_ips": compose_only(refused(_NO_FIXED_ADDRESS)),
        "mac_address": compose_only(refused(_NO_FIXED_ADDRESS)),
        "interface_name": compose_only(refused("the node names the interfaces of tasks")),
        "priority": compose_only(ignored("tasks join their networks in the order of the names")),
        "gw_priority": compose_only(refused("the node chooses the gateway of tasks", "0")),
    }
)
_HEALTHCHECK: Final = r.section_of(
    {
        "test": read_health_test,
        "disable": r.read_bool,
        "retries": r.read_count,
        **dict.fromkeys(("interval", "timeout", "start_period", "start_interval"), r.read_duration),
    }
)
_UPDATE_CONFIG: Final = r.section_of(
    {
        "parallelism": r.read_count,
        "delay": r.read_duration,
        "failure_action": r.one_of("pause", "continue", "rollback"),
        "monitor": r.read_duration,
        "max_failure_ratio": r.read_ratio,
        "order": r.one_of("stop-first", "start-first"),
    }
)
_GENERIC_RESOURCE: Final = r.section_of(
    {"discrete_resource_spec": r.section_of({"kind": r.read_text, "value": r.read_count})},
    required=["discrete_resource_spec"],
)
_AMOUNTS: Final = {"cpus": r.read_nano_cpus, "memory": r.read_size}
_RESERVATIONS: Final = {
    **_AMOUNTS,
    "generic_resources": r.list_of(_GENERIC_RESOURCE),
    "devices": compose_only(DEVICE_REQUESTS),
}
_DEPLOY: Final = r.section_of(
    {
        "mode": r.one_of("replicated", "global", "replicated-job", "global-job"),
        "replicas": r.read_count,
        "endpoint_mode": r.one_of("vip", "dnsrr"),
        "labels": LABELS,
        "update_config": _UPDATE_CONFIG,
        "rollback_config": _UPDATE_CONFIG,
        "resources": r.section_of(
            {
                "limits": r.section_of({**_AMOUNTS, "pids": r.read_int}),
                "reservations": r.section_of(_RESERVATIONS),
            }
        ),
        "restart_policy": r.section_of(
            {
                "condition": _read_restart_condition,
                "delay": r.read_duration,
                "max_attempts": r.read_count,
                "window": r.read_duration,
            }
        ),
        "placement": r.section_of(
            {
                "constraints": TEXTS,
                "preferences": r.list_of(r.section_of({"spread": r.read_text})),
                "max_replicas_per_node": r.read_count,
            }
        ),
    }
)

_STACK_KEYS: Final[dict[str, r.Reader]] = {
    "cap_add": TEXTS,
    "cap_drop": TEXTS,
    "command": read_command,
    "configs": _FILE_REFERENCES,
    "depends_on": r.short_or_long(
        r.names_with_defaults(condition="service_started"),
        compose_only(r.dictionary_of(_DEPENDENCY)),
    ),
    "deploy": _DEPLOY,
    "dns": r.one_or_list_of(r.read_text),
    "dns_search": r.one_or_list_of(r.read_text),
    "entrypoint": read_command,
    "env_file": r.one_or_list_of(
        secret_or_file_reader(
            r.short_or_long(r.shorthand_for("path", r.read_path), compose_only(_ENV_FILE))
        )
    ),
    "environment": r.assignments(None),
    "extra_hosts": _read_extra_hosts,
    "healthcheck": _HEALTHCHECK,
    "hostname": r.read_text,
    "image": r.read_text,
    "init": r.read_bool,
    "isolation": r.read_text,
    "labels": LABELS,
    "logging": r.section_of({"driver": r.read_text, "options": LABELS}),
    "networks": r.short_or_long(r.names_with_defaults(), r.dictionary_of(_read_attachment)),
    "ports": read_ports,
    "read_only": r.read_bool,
    "restart": _read_restart,
    "secrets": _FILE_REFERENCES,
    "stdin_open": r.read_bool,
    "stop_grace_period": r.read_duration,
    "stop_signal": r.read_text,
    "sysctls": LABELS,
    "tty": r.read_bool,
    "ulimits": r.dictionary_of(_read_ulimit),
    "user": r.read_text,
    "volumes": r.list_of(read_mount),
    "working_dir": r.read_text,
    r.LABEL_BLOCK: label_block_of("services"),
    # docker stack deploy accepts and ignores the following keys.
    **dict.fromkeys(("cgroupns_mode", "ipc", "pid", "userns_mode"), read_namespace),
    "devices": ignored_by_docker(r.list_of(read_device)),
    "network_mode": _read_network_mode,
    "oom_score_adj": ignored_by_docker(r.read_int),
    "privileged": ignored_by_docker(r.read_bool, "false"),
    "security_opt": ignored_by_docker(r.list_of(read_security_option)),
    "shm_size": ignored_by_docker(r.read_size),
    "tmpfs": ignored_by_docker(r.one_or_list_of(read_tmpfs)),
    "build": create_build_reader(_read_extra_hosts, r.dictionary_of(_read_ulimit)),
    "container_name": by_stack_defaults(
        ignored("it resolves only with --defaults 0.4.0 or later"), r.read_text
    ),
    "domainname": ignored("a service has only a hostname"),
    "expose": read_ignored_silently,
    "external_links": _read_links,
    "links": by_stack_defaults(_read_links, TEXTS),
    "cgroup_parent": refused("the node chooses the cgroups of tasks"),
    "credential_spec": refused("it is for Windows containers", even_if_docker_ignores=True),
    "mac_address": refused(_NO_FIXED_ADDRESS),
}
_COMPOSE_KEYS: Final[dict[str, r.Reader]] = {
    "cgroup": read_namespace,
    "cpus": r.read_nano_cpus,
    "device_cgroup_rules": TEXTS,
    "dns_opt": TEXTS,
    "gpus": read_gpus,
    "group_add": TEXTS,
    "label_file": r.one_or_list_of(r.shorthand_for("path", r.read_path)),
    "mem_limit": r.read_size,
    "mem_reservation": r.read_size,
    "mem_swappiness": r.read_int,
    "memswap_limit": r.read_size_or_unlimited,
    "pids_limit": r.read_int,
    "platform": r.read_platform,
    "profiles": TEXTS,
    "scale": r.read_count,
    "uts": read_namespace,
    "annotations": ignored("a service has only labels"),
    "attach": read_ignored_silently,
    "cpu_shares": ignored("tasks have equal weights; see deploy.resources.reservations"),
    "develop": read_ignored_silently,
    "pull_policy": r.read_text,
    "pull_refresh_after": ignored("each node pulls the image that the deploy has resolved"),
    "blkio_config": refused("a service has no limits on block devices"),
    "cpu_count": refused(_USE_CPUS, "0"),
    "cpu_percent": refused(_USE_CPUS, "0"),
    "cpu_period": refused(_USE_CPUS, "0"),
    "cpu_quota": refused(_USE_CPUS, "0"),
    "cpu_rt_period": refused(_USE_CPUS, "0"),
    "cpu_rt_runtime": refused(_USE_CPUS, "0"),
    "cpuset": refused(_USE_CPUS),
    "models": refused("Skep runs no models"),
    "oom_kill_disable": refused("see oom_score_adj", "false"),
    "post_start": refused(_NO_HOOKS),
    "pre_stop": refused(_NO_HOOKS),
    "provider": refused("a service needs an image"),
    "runtime": refused("the node's settings choose the runtime", "runc"),
    "storage_opt": refused("a service has no storage options"),
    "use_api_socket": refused("ask for a limited socket by the label skep.socket.role", "false"),
    "volume_driver": refused("set the driver under the top-level key volumes"),
    "volumes_from": refused("mount the same named volume in both services"),
}

_read_service_keys: Final = r.section_of(
    _STACK_KEYS
    | {key: compose_only(read) for key, read in _COMPOSE_KEYS.items()}
    | {"extends": forces_compose(r.short_or_long(r.shorthand_for("service"), _EXTENDS))}
)


def read_service(value: Value) -> Any:
    """Read a service into a section."""
    value.report.spend(value.location, _VALUES_PER_SERVICE)
    return _read_service_keys(value)
