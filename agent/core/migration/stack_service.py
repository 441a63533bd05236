"""Write a service's spec as an entry of a stack file.

Source:  Compose file version 3, as `docker stack deploy` reads it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agent.core.migration.inventory import Json

_NANO = 1_000_000_000


def service_entry(spec: Json, networks: Json) -> dict[str, Any]:
    """Return the entry of a service, with `networks` as its key of that name."""
    task = spec["TaskTemplate"]
    container = task.get("ContainerSpec") or {}
    dns = container.get("DNSConfig") or {}
    health = container.get("Healthcheck") or {}
    return without_unset(
        {
            "image": container.get("Image"),
            "entrypoint": container.get("Command"),
            "command": container.get("Args"),
            "environment": container.get("Env"),
            "hostname": container.get("Hostname"),
            "user": container.get("User"),
            "working_dir": container.get("Dir"),
            "labels": own_labels(container.get("Labels")),
            "tty": container.get("TTY"),
            "init": container.get("Init"),
            "read_only": container.get("ReadOnly"),
            "stop_signal": container.get("StopSignal"),
            "stop_grace_period": _span(container.get("StopGracePeriod")),
            "extra_hosts": [each for line in container.get("Hosts") or [] for each in _hosts(line)],
            "dns": dns.get("Nameservers"),
            "dns_search": dns.get("Search"),
            "stdin_open": container.get("OpenStdin"),
            "ulimits": {
                each["Name"]: {"soft": each["Soft"], "hard": each["Hard"]}
                for each in container.get("Ulimits") or []
            },
            "cap_add": container.get("CapabilityAdd"),
            "cap_drop": container.get("CapabilityDrop"),
            "sysctls": container.get("Sysctls"),
            "healthcheck": without_unset(
                {
                    "test": health.get("Test"),
                    "interval": _span(health.get("Interval")),
                    "timeout": _span(health.get("Timeout")),
                    "start_period": _span(health.get("StartPeriod")),
                    "retries": health.get("Retries"),
                }
            ),
            "logging": without_unset(
                {
                    "driver": (task.get("LogDriver") or {}).get("Name"),
                    "options": (task.get("LogDriver") or {}).get("Options"),
                }
            ),
            "volumes": [_mount(each) for each in container.get("Mounts") or []],
            "secrets": [_file(each, "Secret") for each in container.get("Secrets") or []],
            "configs": [
                _file(each, "Config") for each in container.get("Configs") or [] if each.get("File")
            ],
            "networks": networks,
            "ports": [
                without_unset(
                    {
                        "target": port["TargetPort"],
                        "published": port.get("PublishedPort"),
                        "protocol": port.get("Protocol"),
                        "mode": port.get("PublishMode"),
                    }
                )
                for port in (spec.get("EndpointSpec") or {}).get("Ports") or []
            ],
            "deploy": _deploy(spec),
        }
    )


def _deploy(spec: Json) -> dict[str, Any]:
    task, mode = spec["TaskTemplate"], spec.get("Mode") or {}
    replicated = mode.get("Replicated") or {}
    job = mode.get("ReplicatedJob") or {}
    kind = next(iter(mode), "Replicated")
    restart = task.get("RestartPolicy") or {}
    placement = task.get("Placement") or {}
    return without_unset(
        {
            "mode": {"ReplicatedJob": "replicated-job", "GlobalJob": "global-job"}.get(
                kind, kind.lower()
            ),
            "replicas": replicated.get("Replicas", job.get("TotalCompletions")),
            "endpoint_mode": (spec.get("EndpointSpec") or {}).get("Mode"),
            "labels": own_labels(spec.get("Labels")),
            "placement": without_unset(
                {
                    "constraints": placement.get("Constraints"),
                    "preferences": [
                        {"spread": each["Spread"]["SpreadDescriptor"]}
                        for each in placement.get("Preferences") or []
                    ],
                    "max_replicas_per_node": placement.get("MaxReplicas"),
                }
            ),
            "resources": without_unset(
                {
                    "limits": _resources((task.get("Resources") or {}).get("Limits")),
                    "reservations": _resources((task.get("Resources") or {}).get("Reservations")),
                }
            ),
            "restart_policy": without_unset(
                {
                    "condition": restart.get("Condition"),
                    "delay": _span(restart.get("Delay")),
                    "max_attempts": restart.get("MaxAttempts"),
                    "window": _span(restart.get("Window")),
                }
            ),
            "update_config": _update(spec.get("UpdateConfig")),
            "rollback_config": _update(spec.get("RollbackConfig")),
        }
    )


def _update(config: Json | None) -> dict[str, Any]:
    given = config or {}
    return without_unset(
        {
            "parallelism": given.get("Parallelism"),
            "delay": _span(given.get("Delay")),
            "failure_action": given.get("FailureAction"),
            "monitor": _span(given.get("Monitor")),
            "max_failure_ratio": given.get("MaxFailureRatio"),
            "order": given.get("Order"),
        }
    )


def _resources(given: Json | None) -> dict[str, Any]:
    found = given or {}
    cpus = found.get("NanoCPUs")
    return without_unset(
        {
            "cpus": f"{cpus / _NANO:g}" if cpus else None,
            "memory": str(found["MemoryBytes"]) if found.get("MemoryBytes") else None,
            "pids": found.get("Pids"),
        }
    )


def _mount(mount: Json) -> dict[str, Any]:
    bind, volume, tmpfs = (
        mount.get(f"{kind}Options") or {} for kind in ("Bind", "Volume", "Tmpfs")
    )
    return without_unset(
        {
            "type": mount.get("Type", "volume"),
            "source": mount.get("Source"),
            "target": mount["Target"],
            "read_only": mount.get("ReadOnly"),
            "bind": without_unset({"propagation": bind.get("Propagation")}),
            "volume": without_unset({"nocopy": volume.get("NoCopy")}),
            "tmpfs": without_unset({"size": tmpfs.get("SizeBytes")}),
        }
    )


def _file(given: Json, kind: str) -> dict[str, Any]:
    file = given.get("File") or {}
    return without_unset(
        {
            "source": given[f"{kind}Name"],
            "target": file.get("Name"),
            "uid": file.get("UID"),
            "gid": file.get("GID"),
            "mode": file.get("Mode"),
        }
    )


def _hosts(line: str) -> list[str]:
    """Convert a line of /etc/hosts to `name:address` for each name."""
    address, *names = line.split()
    return [f"{name}:{address}" for name in names]


def own_labels(labels: Mapping[str, str] | None) -> dict[str, str]:
    """Return labels without those that `docker stack deploy` adds."""
    return {
        key: value
        for key, value in (labels or {}).items()
        if not key.startswith("com.docker.stack.")
    }


def _span(nanoseconds: int | None) -> str | None:
    return f"{nanoseconds}ns" if nanoseconds is not None else None


def without_unset(given: dict[str, Any]) -> dict[str, Any]:
    """Return the entries that are set; 0 counts as set."""
    return {key: value for key, value in given.items() if value or type(value) is int}
