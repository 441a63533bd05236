"""Each missing prerequisite of rootless mode has a message with its fix."""

from dataclasses import replace

import pytest

from agent.rootless.core.prerequisites import (
    APPARMOR_SYSCTL,
    RootlessHostInfo,
    SubordinateIdFile,
    explain_namespace_failure,
    list_problems,
)

READY = RootlessHostInfo(
    user="alice",
    kernel=(5, 11),
    programs=frozenset({"rootlesskit", "slirp4netns", "newuidmap", "newgidmap", "ip"}),
    package_manager="apt-get",
    id_files=(SubordinateIdFile("uid", 65_536, 200_000),),
    sysctls={},
    may_open_tun=True,
)


def test_ready_host_has_no_problems():
    assert list(list_problems(READY)) == []


@pytest.mark.parametrize(
    ("change", "fix"),
    [
        ({"programs": frozenset({"ip"})}, "apt-get install rootlesskit slirp4netns uidmap"),
        ({"id_files": (SubordinateIdFile("uid", 9, 200_000),)}, "subuids 200000-265535 alice"),
        ({"sysctls": {"user.max_user_namespaces": "0"}}, "user.max_user_namespaces=16384"),
        ({"sysctls": {"kernel.unprivileged_userns_clone": "0"}}, "userns_clone=1"),
        ({"kernel": (5, 10)}, "Linux 5.11"),
    ],
)
def test_problem_names_its_fix(change, fix):
    assert fix in list(list_problems(replace(READY, **change)))[-1]


def test_failure_blames_apparmor_only_where_it_restricts_namespaces():
    restricted = replace(READY, sysctls={APPARMOR_SYSCTL: "1"})
    assert "AppArmor" in explain_namespace_failure(restricted, "denied")
    assert "AppArmor" not in explain_namespace_failure(READY, "denied")
