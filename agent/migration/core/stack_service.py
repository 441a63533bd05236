"""Convert a service spec to an entry under `services` in a stack (Compose) file.

Source:  Compose file version 3, as `docker stack deploy` reads it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agent.migration.core.inventory import Json
from skep.api.types.resources import NANO_CPUS_PER_CPU


def build_service_entry(spec: Json, networks: Json) -> dict[str, Any]:
    """Return a service's entry; `networks` becomes its `networks` key."""
    task = spec["TaskTemplate"]
    container = task.get("ContainerSpec") or {}
    dns = container.get("DNSConfig") or {}
    log = task.get("LogDriver") or {}
    return omit_unset(
        {
            "image": container.get("Image"),
            "entrypoint": container.get("Command"),
            "command": container.get("Args"),
            "environment": container.get("Env"),
            "hostname": container.get("Hostname"),
            "user": container.get("User"),
            "working_dir": container.get("Dir"),
            "labels": strip_stack_labels(container.get("Labels")),
            "tty": container.get("TTY"),
            "init": container.get("Init"),
            "read_only": container.get("ReadOnly"),
            "stop_signal": container.get("StopSignal"),
            "stop_grace_period": _format_duration(container.get("StopGracePeriod")),
            "extra_hosts": [
                host for line in container.get("Hosts") or [] for host in _to_extra_hosts(line)
            ],
            "dns": dns.get("Nameservers"),
            "dns_search": dns.get("Search"),
            "stdin_open": container.get("OpenStdin"),
            "ulimits": {
                ulimit["Name"]: {"soft": ulimit["Soft"], "hard": ulimit["Hard"]}
                for ulimit in container.get("Ulimits") or []
            },
            "cap_add": container.get("CapabilityAdd"),
            "cap_drop": container.get("CapabilityDrop"),
            "sysctls": container.get("Sysctls"),
            "healthcheck": _build_healthcheck_entry(container.get("Healthcheck") or {}),
            "logging": omit_unset({"driver": log.get("Name"), "options": log.get("Options")}),
            "volumes": [_build_mount_entry(mount) for mount in container.get("Mounts") or []],
            "secrets": [
                _build_file_entry(secret, "Secret") for secret in container.get("Secrets") or []
            ],
            "configs": [
                _build_file_entry(config, "Config")
                for config in container.get("Configs") or []
                if config.get("File")
            ],
            "networks": networks,
            "ports": [
                _build_port_entry(port)
                for port in (spec.get("EndpointSpec") or {}).get("Ports") or []
            ],
            "deploy": _build_deploy_entry(spec),
        }
    )


def _build_healthcheck_entry(health: Json) -> dict[str, Any]:
    return omit_unset(
        {
            "test": health.get("Test"),
            "interval": _format_duration(health.get("Interval")),
            "timeout": _format_duration(health.get("Timeout")),
            "start_period": _format_duration(health.get("StartPeriod")),
            "retries": health.get("Retries"),
        }
    )


def _build_port_entry(port: Json) -> dict[str, Any]:
    return omit_unset(
        {
            "target": port["TargetPort"],
            "published": port.get("PublishedPort"),
            "protocol": port.get("Protocol"),
            "mode": port.get("PublishMode"),
        }
    )


def _build_deploy_entry(spec: Json) -> dict[str, Any]:
    task, mode = spec["TaskTemplate"], spec.get("Mode") or {}
    replicated = mode.get("Replicated") or {}
    job = mode.get("ReplicatedJob") or {}
    kind = next(iter(mode), "Replicated")
    restart = task.get("RestartPolicy") or {}
    placement = task.get("Placement") or {}
    resources = task.get("Resources") or {}
    return omit_unset(
        {
            "mode": {"ReplicatedJob": "replicated-job", "GlobalJob": "global-job"}.get(
                kind, kind.lower()
            ),
            "replicas": replicated.get("Replicas", job.get("TotalCompletions")),
            "endpoint_mode": (spec.get("EndpointSpec") or {}).get("Mode"),
            "labels": strip_stack_labels(spec.get("Labels")),
            "placement": omit_unset(
                {
                    "constraints": placement.get("Constraints"),
                    "preferences": [
                        {"spread": preference["Spread"]["SpreadDescriptor"]}
                        for preference in placement.get("Preferences") or []
                    ],
                    "max_replicas_per_node": placement.get("MaxReplicas"),
                }
            ),
            "resources": omit_unset(
                {
                    "limits": _build_resources_entry(resources.get("Limits")),
                    "reservations": _build_resources_entry(resources.get("Reservations")),
                }
            ),
            "restart_policy": omit_unset(
                {
                    "condition": restart.get("Condition"),
                    "delay": _format_duration(restart.get("Delay")),
                    "max_attempts": restart.get("MaxAttempts"),
                    "window": _format_duration(restart.get("Window")),
                }
            ),
            "update_config": _build_update_entry(spec.get("UpdateConfig")),
            "rollback_config": _build_update_entry(spec.get("RollbackConfig")),
        }
    )


def _build_update_entry(config: Json | None) -> dict[str, Any]:
    update = config or {}
    return omit_unset(
        {
            "parallelism": update.get("Parallelism"),
            "delay": _format_duration(update.get("Delay")),
            "failure_action": update.get("FailureAction"),
            "monitor": _format_duration(update.get("Monitor")),
            "max_failure_ratio": update.get("MaxFailureRatio"),
            "order": update.get("Order"),
        }
    )


def _build_resources_entry(resources: Json | None) -> dict[str, Any]:
    values = resources or {}
    cpus = values.get("NanoCPUs")
    return omit_unset(
        {
            "cpus": f"{cpus / NANO_CPUS_PER_CPU:g}" if cpus else None,
            "memory": str(values["MemoryBytes"]) if values.get("MemoryBytes") else None,
            "pids": values.get("Pids"),
        }
    )


def _build_mount_entry(mount: Json) -> dict[str, Any]:
    bind, volume, tmpfs = (
        mount.get(f"{kind}Options") or {} for kind in ("Bind", "Volume", "Tmpfs")
    )
    return omit_unset(
        {
            "type": mount.get("Type", "volume"),
            "source": mount.get("Source"),
            "target": mount["Target"],
            "read_only": mount.get("ReadOnly"),
            "bind": omit_unset({"propagation": bind.get("Propagation")}),
            "volume": omit_unset({"nocopy": volume.get("NoCopy")}),
            "tmpfs": omit_unset({"size": tmpfs.get("SizeBytes")}),
        }
    )


def _build_file_entry(reference: Json, kind: str) -> dict[str, Any]:
    file = reference.get("File") or {}
    return omit_unset(
        {
            "source": reference[f"{kind}Name"],
            "target": file.get("Name"),
            "uid": file.get("UID"),
            "gid": file.get("GID"),
            "mode": file.get("Mode"),
        }
    )


def _to_extra_hosts(line: str) -> list[str]:
    """Convert a line of /etc/hosts to `name:address` for each name."""
    address, *names = line.split()
    return [f"{name}:{address}" for name in names]


def strip_stack_labels(labels: Mapping[str, str] | None) -> dict[str, str]:
    """Remove the labels that `docker stack deploy` adds."""
    return {
        key: value
        for key, value in (labels or {}).items()
        if not key.startswith("com.docker.stack.")
    }


def _format_duration(nanoseconds: int | None) -> str | None:
    return f"{nanoseconds}ns" if nanoseconds is not None else None


def omit_unset(entries: dict[str, Any]) -> dict[str, Any]:
    """Return the entries that are set; 0 counts as set."""
    return {key: value for key, value in entries.items() if value or type(value) is int}
