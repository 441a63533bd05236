"""SELinux in enforcing mode, with the policy in policy.cil."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.manual.pages import example
from tests.support.waiting import wait_until
from tests.vm.guest import await_tasks, init_swarm, inspect, read_proc, run, shell, start

DENIED = "Permission denied"
CONTAINER = "system_u:system_r:container_t"
HOST = "system_u:system_r:host_t:s0"
SHOW_LABEL = "cat /proc/self/attr/current"
LOAD_POLICY = """
secilc -o policy.bin policy.cil
mountpoint -q /sys/fs/selinux || mount -t selinuxfs selinuxfs /sys/fs/selinux
dd if=policy.bin of=/sys/fs/selinux/load bs=16M
echo 1 >/sys/fs/selinux/enforce
"""


def render_policy() -> str:
    categories, sids = [f"c{n}" for n in range(1024)], [f"sid{n}" for n in range(27)]
    return "\n".join(
        [
            Path(__file__).with_name("policy.cil").read_text(),
            *(f"(category {name})" for name in categories),
            *(f"(sid {name}) (sidcontext {name} host)" for name in sids),
            f"(categoryorder ({' '.join(categories)})) (sidorder ({' '.join(sids)}))",
        ]
    )


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    if not Path("/sys/fs/selinux").is_dir():
        pytest.skip("needs VM_LSM=selinux")
    node = new_node()
    (node.root / "daemon.json").write_text(example("security-profiles.md", "selinux-enabled"))
    (node.root / "policy.cil").write_text(render_policy())
    shell(node, LOAD_POLICY)
    with with_busybox(node):
        yield node
        node.docker("swarm", "leave", "--force", check=False)


def test_container_and_exec_get_a_level_that_survives_a_crash(node):
    container = start(node)
    label = inspect(node, container)["ProcessLabel"]
    node.kill()
    node.start()

    assert "name=selinux" in node.api().info()["SecurityOptions"]
    assert label.startswith(f"{CONTAINER}:s0:c")
    assert shell(node, f"docker exec {container} {SHOW_LABEL}") == label
    shell(node, f"docker restart -t0 {container}")
    assert read_proc(node, container, "attr/current") == label
    rootfs = inspect(node, container)["GraphDriver"]["Data"]["MergedDir"]
    assert DENIED in run(node, f"-v {rootfs}:/other", "cat /other/etc/passwd")


def test_container_can_use_its_own_files(node):
    options = "--tmpfs /t --mount type=image,source=busybox,target=/image"
    script = "echo | tee -a /new /etc/passwd /etc/hosts /dev/shm/a /t/a; ls /image/etc"

    assert run(node, options, script).split() == ["group", "passwd"]


def test_bind_is_denied_until_it_is_relabelled(node):
    shell(node, "mkdir -p site/sub db; echo hello >site/sub/page")
    assert DENIED in run(node, f"-v {node.root}/site:/site", "cat /site/sub/page")

    shell(node, example("security-profiles.md", "relabel"))

    assert run(node, f"-v {node.root}/site:/site", "cat /site/sub/page") == "hello"
    assert DENIED in run(node, f"-v {node.root}/db:/db", "ls /db")


def test_system_directory_and_unknown_type_are_refused(node):
    assert "relabeling of /usr is not allowed" in run(node, "-v /usr:/u:z", "true")
    assert "policy rejects the label" in run(node, "--security-opt label=type:no_t", "true")


def test_volume_is_shared_even_if_another_container_populates_it(node):
    assert run(node, "-v data:/empty", "ls /empty") == ""
    assert run(node, "-v data:/etc", "echo new >/etc/new") == ""

    assert run(node, "-v data:/data", "cat /data/new; head -c4 /data/passwd") == "new\nroot"


def test_joined_namespaces_stay_usable(node):
    owner = start(node, "--ipc shareable")

    label = run(node, f"--ipc container:{owner}", f"echo >/dev/shm/a; {SHOW_LABEL}")

    assert label == inspect(node, owner)["ProcessLabel"]
    assert "localhost" in run(node, f"--network container:{owner}", "cat /etc/hosts")


@pytest.mark.parametrize("options", ["--privileged", "--security-opt label=disable"])
def test_unconfined_container_has_the_daemons_label(node, options):
    assert run(node, options, SHOW_LABEL) == HOST


def test_built_and_committed_images_run_at_another_level(node):
    commands = """
    printf 'FROM busybox\\nRUN echo a >/a' | DOCKER_BUILDKIT=0 docker build -t built - >&2
    docker run --name source built sh -c 'echo b >/b'
    echo c >c; docker cp -q c source:/c
    docker run --rm $(docker commit source) cat /a /b /c
    """
    assert shell(node, commands).split() == ["a", "b", "c"]


def test_tasks_get_their_context_and_read_rotated_secrets(node):
    init_swarm(node)
    commands = """
    echo old | docker secret create key -
    create="docker service create -d --no-resolve-image --stop-signal KILL"
    $create --name plain --secret key busybox sleep 9999
    $create --name reloaded --secret source=key,target=/etc/key \
        --label skep.secrets.change-mode=none busybox sleep 9999
    """
    shell(node, commands)
    (node.root / "stack.yml").write_text(example("security-profiles.md", "service"))
    shell(node, "skep stack deploy -c stack.yml shop")
    [plain], [reloaded] = await_tasks(node, "plain"), await_tasks(node, "reloaded")

    [task] = await_tasks(node, "shop_worker")
    assert read_proc(node, task, "attr/current") == f"{CONTAINER}:s0:c100,c200"
    assert shell(node, f"docker exec {plain} cat /run/secrets/key") == "old"
    shell(node, "echo new >new; skep secret rotate key new")
    wait_until(lambda: shell(node, f"docker exec {reloaded} cat /etc/key") == "new", "the secret")
