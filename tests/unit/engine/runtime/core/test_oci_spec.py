"""The OCI spec: Docker's defaults, and invalid configurations."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec.structs import replace

from engine.runtime.core import capabilities
from engine.runtime.core.environment import check_cwd, merge_env
from engine.runtime.core.kernel_features import Device
from engine.runtime.core.oci_mounts import SpecMount
from engine.runtime.core.oci_spec import (
    Namespaces,
    build_exec_process,
    build_spec,
    cgroups_path,
)
from engine.runtime.core.users import ProcessUser
from skep.api.errors import InvalidArgument
from skep.api.types.containers import DeviceMapping, HostConfig
from tests.unit.engine.runtime.core.spec_inputs import FEATURES, mounts_of, spec_input


def test_default_capabilities_have_no_inheritable_set() -> None:
    """CVE-2022-24769: an inheritable set lets unprivileged users gain file capabilities."""
    sets = build_spec(spec_input())["process"]["capabilities"]

    assert set(sets) == {"bounding", "effective", "permitted"}
    assert sorted(capabilities.DEFAULT) == sets["bounding"] == sets["effective"]


def test_user_other_than_root_has_the_same_sets_before_execve() -> None:
    spec = build_spec(spec_input(user=ProcessUser(5, 6, (6,))))

    assert list(spec["process"]["capabilities"]) == ["bounding", "effective", "permitted"]
    assert spec["process"]["user"] == {"uid": 5, "gid": 6, "additionalGids": [6]}


def test_drop_all_leaves_what_is_added() -> None:
    host = HostConfig(CapDrop=["ALL"], CapAdd=["net_admin"])

    assert build_spec(spec_input(host))["process"]["capabilities"]["bounding"] == ["CAP_NET_ADMIN"]


def test_unknown_capability_is_named() -> None:
    with pytest.raises(InvalidArgument, match='invalid CapAdd: unknown capability: "CAP_X"'):
        build_spec(spec_input(HostConfig(CapAdd=["x"])))


def test_privileged_has_no_masks_no_filter_and_all_devices() -> None:
    disk = Device("/dev/sda", "b", 8, 0)
    spec = build_spec(spec_input(HostConfig(Privileged=True), host_devices=[disk]))

    assert spec["linux"]["maskedPaths"] == spec["linux"]["readonlyPaths"] == []
    assert "seccomp" not in spec["linux"]
    assert [device["path"] for device in spec["linux"]["devices"]] == ["/dev/sda"]
    assert spec["linux"]["resources"]["devices"] == [{"allow": True, "access": "rwm"}]
    assert "ro" not in mounts_of(spec)["/sys"]["options"]


def test_privileged_has_mapped_devices_beside_those_of_the_host() -> None:
    """With `--privileged --device /dev/null:/dev/foo`, the mapping replaces the host's device."""
    null, foo = Device("/dev/null", "c", 1, 3), Device("/dev/foo", "c", 9, 9)
    mapping = DeviceMapping("/dev/null", "/dev/foo")
    host = HostConfig(Privileged=True)
    spec = build_spec(spec_input(host, host_devices=[null, foo], devices=[(mapping, [null])]))

    nodes = {device["path"]: device["major"] for device in spec["linux"]["devices"]}

    assert nodes == {"/dev/null": 1, "/dev/foo": 1}


def test_devices_are_denied_before_any_is_allowed() -> None:
    rules = build_spec(spec_input())["linux"]["resources"]["devices"]

    assert rules[0] == {"allow": False, "access": "rwm"}
    assert all(rule["allow"] for rule in rules[1:])


def test_default_seccomp_filter_denies_dangerous_syscalls() -> None:
    filtered = build_spec(spec_input())["linux"]["seccomp"]
    named = {name for rule in filtered["syscalls"] for name in rule["names"]}

    assert filtered["defaultAction"] == "SCMP_ACT_ERRNO"
    assert named.isdisjoint({"io_uring_setup", "bpf", "mount", "keyctl", "userfaultfd", "reboot"})


@pytest.mark.parametrize("has_x32", [True, False])
def test_seccomp_filter_includes_x32_only_if_the_kernel_has_it(*, has_x32: bool) -> None:
    """The runtime compiles the filter once per ABI, for every create and exec."""
    spec = build_spec(spec_input(features=dataclasses.replace(FEATURES, has_x32=has_x32)))

    architectures = spec["linux"]["seccomp"]["architectures"]

    assert ("SCMP_ARCH_X32" in architectures) is has_x32
    assert {"SCMP_ARCH_X86_64", "SCMP_ARCH_X86"} <= set(architectures)


@pytest.mark.parametrize("family", range(48))
def test_seccomp_filter_denies_af_alg_and_af_vsock(family: int) -> None:
    """AF_ALG (38) is CVE-2026-31431; AF_VSOCK (40) reaches the hypervisor."""
    rules = build_spec(spec_input())["linux"]["seccomp"]["syscalls"]
    terms = [rule["args"][0] for rule in rules if rule["names"] == ["socket"]]

    allowed = any(family & term["value"] == term["valueTwo"] for term in terms)

    assert allowed is (family not in {38, 40})


def test_user_mount_replaces_a_system_mount() -> None:
    mount = SpecMount(destination="/dev/shm", source="/host")
    spec = build_spec(spec_input(mounts=[mount], files={"/etc/hosts": "/h"}))

    assert [m["source"] for m in spec["mounts"] if m["destination"] == "/dev/shm"] == ["/host"]
    assert mounts_of(spec)["/etc/hosts"]["source"] == "/h"


@pytest.mark.parametrize("read_only", [True, False])
def test_etc_files_are_read_only_with_the_rootfs(*, read_only: bool) -> None:
    host = HostConfig(ReadonlyRootfs=read_only)

    spec = build_spec(spec_input(host, files={"/etc/hosts": "/h"}))

    assert read_only == ("ro" in mounts_of(spec)["/etc/hosts"]["options"])


def test_writable_bind_keeps_the_flags_of_its_source() -> None:
    mount = SpecMount(destination="/data", source="/srv")

    options = mounts_of(build_spec(spec_input(mounts=[mount])))["/data"]["options"]

    assert options == ["rbind", "rprivate"]


def test_no_ipc_means_no_shared_memory() -> None:
    """`--ipc none`."""
    assert "/dev/shm" not in mounts_of(build_spec(spec_input(HostConfig(IpcMode="none"))))


def test_tmpfs_defaults_to_noexec_nosuid_nodev() -> None:
    mount = SpecMount(destination="/t", options=["exec", "size=1m"])

    options = mounts_of(build_spec(spec_input(mounts=[mount])))["/t"]["options"]

    assert options == ["nosuid", "nodev", "exec", "size=1m"]


@pytest.mark.parametrize("path", ["/proc/self/fd/7", "/proc/1/cwd/x", "/a/../proc/self/fd/3", "x"])
def test_working_directory_behind_a_descriptor_is_refused(path: str) -> None:
    """CVE-2024-21626."""
    with pytest.raises(InvalidArgument, match="the working directory"):
        check_cwd(path)


def test_init_runs_the_command() -> None:
    spec = build_spec(spec_input(init_path="/usr/bin/tini"))

    assert spec["process"]["args"] == ["/sbin/docker-init", "--", "sh", "-c", "true"]
    assert mounts_of(spec)["/sbin/docker-init"]["source"] == "/usr/bin/tini"


@pytest.mark.parametrize("name", ["vm.swappiness", "kernel.core_pattern", "fs.file-max"])
def test_sysctl_of_the_host_is_refused(name: str) -> None:
    with pytest.raises(InvalidArgument, match="is not in a separate kernel namespace"):
        build_spec(spec_input(HostConfig(Sysctls={name: "1"})))


def test_network_sysctl_needs_a_private_network_namespace() -> None:
    inputs = spec_input(
        HostConfig(Sysctls={"net.core.somaxconn": "9"}), namespaces=Namespaces(network="host")
    )
    with pytest.raises(InvalidArgument, match="not allowed in host network namespace"):
        build_spec(inputs)


def test_host_namespaces_are_omitted_and_others_joined() -> None:
    spec = build_spec(spec_input(namespaces=Namespaces(pid="host", network="/run/netns/a")))

    namespaces = spec["linux"]["namespaces"]
    assert {"type": "network", "path": "/run/netns/a"} in namespaces
    assert "pid" not in {namespace["type"] for namespace in namespaces}


def test_merge_env_replaces_variables_in_place() -> None:
    assert merge_env(["A=1", "B=2"], ["A=3", "C=4", "B"]) == ["A=3", "C=4"]


def test_exec_inherits_capabilities_and_has_its_own_cwd() -> None:
    container = spec_input(HostConfig(CapDrop=["ALL"]))

    process = build_exec_process(
        container=container, command=["ls"], user=ProcessUser(), cwd="/w", tty=True
    )

    assert process["capabilities"]["bounding"] == []
    assert (process["cwd"], process["terminal"]) == ("/w", True)
    assert "TERM=xterm" in process["env"]


def test_privileged_exec_has_all_capabilities() -> None:
    process = build_exec_process(
        container=spec_input(), command=["ls"], user=ProcessUser(), privileged=True
    )

    assert set(process["capabilities"]["bounding"]) == set(capabilities.ALL)


@pytest.mark.parametrize(
    ("option", "message"),
    [("nonsense", "invalid --security-opt 1"), ("a=b", "invalid --security-opt 2")],
)
def test_unknown_security_option_is_refused(option: str, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        build_spec(spec_input(HostConfig(SecurityOpt=[option])))


@pytest.mark.parametrize("is_privileged", [False, True])
def test_builtin_seccomp_profile_overrides_an_unconfined_daemon(*, is_privileged: bool) -> None:
    host_config = HostConfig(SecurityOpt=["seccomp=builtin"], Privileged=is_privileged)

    spec = build_spec(spec_input(host_config, seccomp_profile="unconfined"))

    assert spec["linux"]["seccomp"]["defaultAction"] == "SCMP_ACT_ERRNO"


def test_custom_seccomp_profile_takes_effect() -> None:
    profile = (
        'seccomp={"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir"],'
        '"action":"SCMP_ACT_ERRNO"},{"name":"chroot","action":"SCMP_ACT_ERRNO",'
        '"excludes":{"caps":["CAP_CHOWN"]}}]}'
    )
    spec = build_spec(spec_input(replace(HostConfig(), SecurityOpt=[profile])))

    assert spec["linux"]["seccomp"]["syscalls"] == [
        {"names": ["mkdir"], "action": "SCMP_ACT_ERRNO"}
    ]


def test_malformed_seccomp_profile_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="Decoding seccomp profile failed"):
        build_spec(spec_input(HostConfig(SecurityOpt=["seccomp=/no/json"])))


def test_cgroup_parent_defaults_to_skep_and_cannot_escape_the_root() -> None:
    assert cgroups_path("", "c1", systemd=False) == "/skep/c1"
    assert cgroups_path("../../x", "c1", systemd=False) == "/x/c1"
    with pytest.raises(InvalidArgument, match="valid slice"):
        cgroups_path("x", "c1", systemd=True)


@pytest.mark.parametrize(("has_apparmor", "profile"), [(True, "mine"), (False, None)])
def test_apparmor_profile_is_set_where_the_kernel_has_it(
    has_apparmor: bool, profile: str | None
) -> None:
    """As in Docker, profiles are ignored if the kernel lacks AppArmor."""
    host = HostConfig(SecurityOpt=["apparmor=mine"])

    spec = build_spec(
        spec_input(host, features=dataclasses.replace(FEATURES, has_apparmor=has_apparmor))
    )

    assert spec["process"].get("apparmorProfile") == profile
