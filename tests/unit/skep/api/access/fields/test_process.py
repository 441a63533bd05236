"""The ulimits and sysctls that need an entitlement."""

from __future__ import annotations

import pytest

from skep.api.access.fields.process import list_sysctl_requirements, list_ulimit_requirements
from skep.api.types.containers import Ulimit


@pytest.mark.parametrize(
    ("limit", "defaults", "is_raised"),
    [
        (Ulimit("nofile", Soft=1024, Hard=524_288), [], False),
        (Ulimit("nofile", Soft=1024, Hard=524_289), [], True),
        (Ulimit("nofile", Soft=-1, Hard=1024), [], True),
        (Ulimit("nofile", Soft=1, Hard=-2), [], True),
        (Ulimit("core", Soft=0, Hard=0), [], False),
        (Ulimit("core", Soft=0, Hard=1), [], True),
        (Ulimit("rtprio", Soft=1, Hard=1), [], True),
        (Ulimit("stack", Soft=-1, Hard=-1), [], False),
        (Ulimit("stack", Soft=-1, Hard=-1), [Ulimit("stack", Soft=8, Hard=8)], True),
        (Ulimit("memlock", Soft=-1, Hard=-1), [], True),
        (Ulimit("memlock", Soft=-1, Hard=-1), [Ulimit("memlock", Soft=0, Hard=-1)], False),
    ],
)
def test_only_a_raised_ulimit_needs_an_entitlement(limit, defaults, is_raised):
    assert bool(list_ulimit_requirements([limit], "Ulimits", defaults)) == is_raised


def test_refusal_names_the_sysctls_that_are_not_safe():
    names = ["net.core.somaxconn", "net.ipv4.ip_forward", "kernel.shmmax"]

    requirements = list_sysctl_requirements(names, "Sysctls", has_own_network=True)

    assert [requirement.field for requirement in requirements] == [
        "Sysctls net.ipv4.ip_forward",
        "Sysctls kernel.shmmax",
    ]
