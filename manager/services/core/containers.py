"""Validate a service's container spec: image, templates, mounts, health check, privileges."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET

from manager.state.core.names import quoted
from skep.api.cluster_errors import InvalidSpec
from skep.api.container_templates import (
    MAX_HOSTNAME_BYTES,
    SAMPLE_CONTEXT,
    TemplateContext,
    expand_container,
)
from skep.api.references import InvalidReference, parse_normalized
from skep.api.templates.errors import TemplateError
from skep.api.templates.limits import Budget
from skep.api.types.container_spec import ContainerSpec, Privileges
from skep.api.types.containers import HealthConfig, Mount
from skep.process.times import MILLISECOND_NS

MIN_HEALTH_DURATION_NS = MILLISECOND_NS


def check_container(
    spec: ContainerSpec, context: TemplateContext = SAMPLE_CONTEXT, budget: Budget | None = None
) -> None:
    """Reject a container that no node could run. Errors: InvalidSpec."""
    try:
        expanded = expand_container(spec, context, budget or Budget())
    except TemplateError as error:
        raise InvalidSpec(error.message) from error
    check_image(expanded.Image)
    for variable in expanded.Env:
        if not variable or variable.startswith("=") or "\0" in variable:
            raise InvalidSpec(f"ContainerSpec: invalid environment variable: {quoted(variable)}")
    if "{{" not in spec.Hostname and len(spec.Hostname.encode()) > MAX_HOSTNAME_BYTES:
        raise InvalidSpec(f"ContainerSpec: Hostname is longer than {MAX_HOSTNAME_BYTES} bytes")
    _check_mounts(expanded.Mounts)
    if spec.Healthcheck is not None:
        _check_health(spec.Healthcheck)
    if spec.StopGracePeriod is not None and spec.StopGracePeriod < 0:
        raise InvalidSpec("ContainerSpec: StopGracePeriod cannot be negative")
    if spec.Isolation not in ("", "default"):
        raise InvalidSpec(f"ContainerSpec: isolation {quoted(spec.Isolation)} is for Windows only")
    if not -1000 <= spec.OomScoreAdj <= 1000:
        raise InvalidSpec(
            f"ContainerSpec: invalid OomScoreAdj {spec.OomScoreAdj}: Must be from -1000 to 1000"
        )
    if spec.Privileges is not None:
        _check_privileges(spec.Privileges)


def check_image(image: str) -> None:
    """Reject an invalid image name. Errors: InvalidSpec."""
    if not image:
        raise InvalidSpec("ContainerSpec: image reference must be provided")
    try:
        parse_normalized(image)
    except InvalidReference as error:
        raise InvalidSpec(
            f"ContainerSpec: {quoted(image)} is not a valid repository/tag"
        ) from error


def _check_health(health: HealthConfig) -> None:
    for name in ("Interval", "Timeout", "StartPeriod", "StartInterval"):
        duration_ns = getattr(health, name)
        if duration_ns is not UNSET and duration_ns != 0 and duration_ns < MIN_HEALTH_DURATION_NS:
            raise InvalidSpec(f"ContainerSpec: {name} in HealthConfig cannot be less than 1ms")
    if health.Retries is not UNSET and health.Retries < 0:
        raise InvalidSpec("ContainerSpec: Retries in HealthConfig cannot be negative")


def _check_privileges(privileges: Privileges) -> None:
    if privileges.CredentialSpec is not None:
        raise InvalidSpec("ContainerSpec: credential specs are for containers on Windows only")
    seccomp = privileges.Seccomp
    if seccomp is not None:
        if seccomp.Mode not in ("", "default", "unconfined", "custom"):
            raise InvalidSpec(f"ContainerSpec: invalid seccomp mode: {quoted(seccomp.Mode)}")
        if bool(seccomp.Profile) is not (seccomp.Mode == "custom"):
            raise InvalidSpec("ContainerSpec: a seccomp profile and the mode custom go together")
    apparmor = privileges.AppArmor
    if apparmor is not None and apparmor.Mode not in ("", "default", "disabled"):
        raise InvalidSpec(f"ContainerSpec: invalid AppArmor mode: {quoted(apparmor.Mode)}")


def _check_mounts(mounts: Sequence[Mount]) -> None:
    """Reject invalid mounts; templates are already expanded. Errors: InvalidSpec."""
    targets = set()
    for mount in mounts:
        if mount.Target in targets:
            raise InvalidSpec(f"ContainerSpec: duplicate mount point: {mount.Target}")
        targets.add(mount.Target)
        _check_mount(mount)


def _check_mount(mount: Mount) -> None:
    if not mount.Target.startswith("/"):
        raise InvalidSpec(f"invalid mount target, must be an absolute path: {mount.Target}")
    source = mount.Source or ""
    match mount.Type:
        case "bind":
            if not source.startswith("/"):
                raise InvalidSpec(f"invalid bind mount source, must be an absolute path: {source}")
        case "volume":
            if source.startswith("/"):
                reason = f"invalid volume mount source, must not be an absolute path: {source}"
                raise InvalidSpec(reason)
        case "tmpfs":
            if source:
                raise InvalidSpec("invalid tmpfs source, source must be empty")
        case "image" | "cluster":
            if not source:
                raise InvalidSpec(f"invalid {mount.Type} mount source, must not be empty")
        case _:
            raise InvalidSpec(f"invalid mount type: {mount.Type}")
