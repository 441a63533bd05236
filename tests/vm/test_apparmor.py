"""The default AppArmor profile, enforced by the kernel."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.manual.pages import example
from tests.support.waiting import wait_until
from tests.vm.guest import inspect, read_proc, run, shell, start

ENFORCED = "skep-default (enforce)"
SHOW_PROFILE = "cat /proc/self/attr/current"
UNLOAD = "printf skep-default >/sys/kernel/security/apparmor/.remove"


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with with_busybox(new_node()) as node:
        yield node


def test_container_exec_and_health_check_are_confined(node):
    container = start(node, f"--health-cmd '{SHOW_PROFILE}' --health-interval 5s")
    wait_until(lambda: inspect(node, container)["State"]["Health"]["Log"], "a health check")

    details = inspect(node, container)
    assert details["State"]["Health"]["Log"][0]["Output"].strip() == ENFORCED
    assert details["AppArmorProfile"] == "skep-default"
    assert read_proc(node, container, "attr/current") == ENFORCED
    assert shell(node, f"docker exec {container} {SHOW_PROFILE}") == ENFORCED
    assert "name=apparmor" in shell(node, example("security-profiles.md", "info"))
    node.docker("rm", "-f", container)


def test_build_step_is_confined(node):
    build = f"printf 'FROM busybox\\nRUN {SHOW_PROFILE}' | DOCKER_BUILDKIT=0 docker build -"

    assert ENFORCED in shell(node, build)


@pytest.mark.parametrize(
    ("options", "profile"),
    [
        ("--security-opt apparmor=docker-default", ENFORCED),
        ("--security-opt no-new-privileges --init -t", ENFORCED),
        ("--runtime crun", ENFORCED),
        ("--privileged", "unconfined"),
    ],
)
def test_options_choose_the_profile(node, options, profile):
    assert run(node, options, SHOW_PROFILE) == profile


def test_requested_profile_denies_mounts_and_host_settings_despite_capabilities(node):
    options = "--cap-add SYS_ADMIN --security-opt systempaths=unconfined"
    script = """exec 2>/dev/null
    mount -t tmpfs none /tmp && echo mount
    for name in vm/swappiness kernel/panic kernel/shmmax net/ipv4/ip_forward; do
        true >>/proc/sys/$name && basename $name
    done
    sleep 99 & kill $! && echo signal
    """
    allowed = ["shmmax", "ip_forward", "signal"]

    strict = run(node, f"{options} --security-opt apparmor=docker-default", script)
    assert strict.split() == allowed
    assert run(node, options, script).split() == ["mount", "swappiness", "panic", *allowed]


def test_custom_profile_must_be_loaded(node):
    assert "profile web is not loaded" in run(node, "--security-opt apparmor=web", "true")
    (node.root / "web.profile").write_text("profile web flags=(attach_disconnected) { file, }")

    assert shell(node, example("security-profiles.md", "custom")) == "web (enforce)"


def test_unloaded_profile_is_loaded_again_or_causes_a_warning(node):
    node.api().info()
    shell(node, UNLOAD)
    assert run(node, "", SHOW_PROFILE) == ENFORCED

    shell(node, UNLOAD)
    parser = Path("/sbin/apparmor_parser")
    hidden = parser.rename("/sbin/apparmor_parser.hidden")
    try:
        output, info = run(node, "", SHOW_PROFILE), node.api().info()
    finally:
        hidden.rename(parser)

    assert output.startswith("unconfined\nWARNING: Containers run without an AppArmor profile")
    assert "name=apparmor" not in info["SecurityOptions"]
    assert "install the package apparmor" in info["Warnings"][-1]
