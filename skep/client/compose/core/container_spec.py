"""Convert a service from the merged compose files to a container spec."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import UNSET

from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.configs import ConfigReference
from skep.api.types.container_spec import ContainerSpec, DNSConfig
from skep.api.types.containers import HealthConfig, Ulimit
from skep.api.types.secrets import FileTarget, SecretReference
from skep.client.compose.core.mounts import convert_mounts
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import Report
from skep.client.compose.core.security import convert_capabilities, convert_privileges
from skep.client.compose.core.values import Section


def convert_container(
    service: Section, namespace: Namespace, contents: Mapping[str, bytes]
) -> ContainerSpec:
    """Return the container spec of a service. `contents` maps referenced file paths to data."""
    report = namespace.report
    added, dropped = convert_capabilities(service)
    dns = DNSConfig(
        Nameservers=service.get("dns", []),
        Search=service.get("dns_search", []),
        Options=service.get("dns_opt", []),
    )
    return ContainerSpec(
        Image=_convert_image(service, report),
        Labels=namespace.add_label(service.get("labels", {})),
        Command=_convert_entrypoint(service, report),
        Args=service.get("command", []),
        Hostname=service.get("hostname", ""),
        Env=_convert_environment(service, report),
        Dir=service.get("working_dir", ""),
        User=service.get("user", ""),
        Groups=service.get("group_add", []),
        Privileges=convert_privileges(service.get("security_opt", ()), contents),
        Init=service.get("init"),
        StopSignal=service.get("stop_signal", ""),
        TTY=service.get("tty", False),
        OpenStdin=service.get("stdin_open", False),
        ReadOnly=service.get("read_only", False),
        Mounts=convert_mounts(service, namespace),
        StopGracePeriod=service.get("stop_grace_period"),
        Healthcheck=_convert_healthcheck(service.get("healthcheck"), report),
        Hosts=service.get("extra_hosts", []),
        DNSConfig=dns if service.keys() & {"dns", "dns_search", "dns_opt"} else None,
        Secrets=[
            SecretReference(File=file, SecretName=name)
            for name, file in _convert_references(service, "secrets", namespace)
        ],
        Configs=[
            ConfigReference(File=file, ConfigName=name)
            for name, file in _convert_references(service, "configs", namespace)
        ],
        Isolation=service.get("isolation", ""),
        Sysctls=dict(service.get("sysctls", {})),
        CapabilityAdd=added,
        CapabilityDrop=dropped,
        Ulimits=[
            Ulimit(Name=name, Soft=soft, Hard=hard)
            for name, (soft, hard) in sorted(service.get("ulimits", {}).items())
        ],
        OomScoreAdj=service.get("oom_score_adj", 0),
    )


def _convert_image(service: Section, report: Report) -> str:
    image: str = service.get("image", "")
    try:
        parse_normalized(image)
    except InvalidReference:
        missing = "needs an image: write its name as `image`, or its directory as `build`"
        problem = "is not a valid image name" if image else missing
        report.reject(service.locate("image"), problem)
    return image


def _convert_entrypoint(service: Section, report: Report) -> list[str]:
    entrypoint: list[str] | None = service.get("entrypoint")
    if entrypoint != []:
        return entrypoint or []
    if report.is_compose:
        return [""]  # the engine's notation for no entrypoint
    report.warn_of_dialect(service.locate("entrypoint"), "the image's entrypoint is kept")
    return []


def _convert_environment(service: Section, report: Report) -> list[str]:
    environment = service.get("environment", {})
    for name, value in environment.items():
        # Do not warn for Compose projects, which often list hundreds of unset optional variables.
        if value is None and not (report.is_compose and report.has_new_defaults):
            report.warn(environment.locate(name), "has no value, and no such variable is set")
    return sorted(key if value is None else f"{key}={value}" for key, value in environment.items())


def _convert_healthcheck(check: Section | None, report: Report) -> HealthConfig | None:
    if check is None:
        return None
    if check.get("disable"):
        if check.get("test") and not report.is_compose:
            report.reject(check.locate("disable"), "cannot be combined with test")
        return HealthConfig(Test=["NONE"])
    return HealthConfig(
        Test=check.get("test") or UNSET,
        Interval=check.get("interval") or UNSET,
        Timeout=check.get("timeout") or UNSET,
        StartPeriod=check.get("start_period") or UNSET,
        StartInterval=check.get("start_interval") or UNSET,
        Retries=check.get("retries") or UNSET,
    )


def _convert_references(
    service: Section, kind: str, namespace: Namespace
) -> list[tuple[str, FileTarget]]:
    """Return (full name, file target) for a service's secrets or configs, sorted as Docker does."""
    references = []
    for reference in service.get(kind, ()):
        name, _ = namespace.find(kind, reference["source"], reference.location)
        file = FileTarget(
            Name=reference.get("target") or reference["source"],
            UID=reference.get("uid") or "0",
            GID=reference.get("gid") or "0",
            Mode=reference.get("mode", 0o444),
        )
        references.append((name, file))
    return sorted(references, key=lambda reference: reference[0])
