"""Service specs in requests of older API versions."""

from __future__ import annotations

import pytest
from msgspec import convert, to_builtins

from manager.services.api_versions import restrict_spec_to_version
from skep.api.errors import InvalidArgument
from skep.api.types.services import ServiceSpec
from skep.api.versions import CURRENT, MINIMUM

CONTAINER = {
    "Image": "web",
    "Sysctls": {"net.a": "1"},
    "CapabilityAdd": ["CAP_KILL"],
    "OomScoreAdj": 5,
    "Privileges": {"NoNewPrivileges": True, "CredentialSpec": {"Config": "c"}},
    "Configs": [{"ConfigID": "c", "Runtime": {}}],
    "Healthcheck": {"StartInterval": 5},
    "Mounts": [{"Type": "tmpfs", "TmpfsOptions": {"Options": [["exec"]]}}],
}
TASK = {
    "ContainerSpec": CONTAINER,
    "Placement": {"MaxReplicas": 1},
    "Resources": {"Limits": {"Pids": 9}, "SwapBytes": 1},
}
SPEC = convert({"TaskTemplate": TASK}, ServiceSpec)


def test_newest_version_keeps_the_spec() -> None:
    assert restrict_spec_to_version(SPEC, CURRENT) == (SPEC, [])


def test_oldest_version_gets_a_warning_for_each_newer_field() -> None:
    _, warnings = restrict_spec_to_version(SPEC, MINIMUM)

    assert len(warnings) == 11


def test_only_fields_of_newer_versions_are_ignored() -> None:
    spec, warnings = restrict_spec_to_version(SPEC, (1, 40))

    container = to_builtins(spec.TaskTemplate.ContainerSpec)
    assert ("Sysctls" in container, "CapabilityAdd" in container) == (True, False)
    assert warnings[0] == (
        "TaskTemplate.ContainerSpec.CapabilityAdd is ignored: it needs API v1.41 or newer"
    )


def test_job_is_refused_before_1_41() -> None:
    with pytest.raises(InvalidArgument, match=r"jobs need API v1\.41"):
        restrict_spec_to_version(convert({"Mode": {"GlobalJob": {}}}, ServiceSpec), (1, 40))
