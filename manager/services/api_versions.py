"""API version compatibility: drop the service spec fields that a client's API version lacks.

Source:  the version history of the Engine API.
"""

from __future__ import annotations

from skep.api.errors import InvalidArgument
from skep.api.newer_fields import without_newer_fields
from skep.api.types.services import ServiceSpec
from skep.api.versions import Version, format_version

# The API versions that added `ServiceStatus` and job modes.
SERVICE_STATUS_MIN_VERSION = (1, 41)
_JOBS_MIN_VERSION = (1, 41)
_CONTAINER = "TaskTemplate.ContainerSpec"
_FIELD_ADDED_IN = {
    f"{_CONTAINER}.Sysctls": (1, 40),
    f"{_CONTAINER}.Privileges.CredentialSpec.Config": (1, 40),
    f"{_CONTAINER}.Configs.Runtime": (1, 40),
    "TaskTemplate.Placement.MaxReplicas": (1, 40),
    f"{_CONTAINER}.CapabilityAdd": (1, 41),
    f"{_CONTAINER}.CapabilityDrop": (1, 41),
    f"{_CONTAINER}.Ulimits": (1, 41),
    "TaskTemplate.Resources.Limits.Pids": (1, 41),
    f"{_CONTAINER}.Privileges.Seccomp": (1, 44),
    f"{_CONTAINER}.Privileges.AppArmor": (1, 44),
    f"{_CONTAINER}.Privileges.NoNewPrivileges": (1, 44),
    f"{_CONTAINER}.Healthcheck.StartInterval": (1, 44),
    f"{_CONTAINER}.Mounts.TmpfsOptions.Options": (1, 46),
    f"{_CONTAINER}.OomScoreAdj": (1, 46),
    "TaskTemplate.Resources.SwapBytes": (1, 52),
    "TaskTemplate.Resources.MemorySwappiness": (1, 52),
}


def restrict_spec_to_version(spec: ServiceSpec, version: Version) -> tuple[ServiceSpec, list[str]]:
    """Remove the fields that are newer than `version`; return the spec and a warning per field.

    Errors:  InvalidArgument for a job before API 1.41, which would otherwise become a service.
    """
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    if is_job and version < _JOBS_MIN_VERSION:
        raise InvalidArgument(f"jobs need API v{format_version(_JOBS_MIN_VERSION)} or newer")
    return without_newer_fields(spec, version, _FIELD_ADDED_IN)
