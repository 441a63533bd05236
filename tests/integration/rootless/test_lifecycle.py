"""Prerequisites, a delegated cgroup, stopping, and deleting the data; on a view of cgroup v2."""

import secrets

import pytest

from tests.integration.rootless.host import SUPERVISOR, create_host, needs_rootlesskit
from tests.integration.rootless.host_init import UID
from tests.manual.pages import example

pytestmark = needs_rootlesskit


@pytest.fixture
def host():
    with create_host(cgroup_version=2) as host:
        yield host


@pytest.fixture
def cgroup(host):
    """Delegate a cgroup to the user, as systemd does."""
    path = f"/sys/fs/cgroup/skep-rootless-{secrets.token_hex(4)}"
    files = "cgroup.procs cgroup.subtree_control cgroup.threads"
    host.run(f"mkdir {path}; cd {path}; chown {UID}:{UID} . {files}", as_root=True)
    yield path
    host.run(f"kill -9 $(find {path} -name cgroup.procs -exec cat {{}} +)", None, as_root=True)
    host.wait_for(f"cat {path}/cgroup.events", "populated 0")
    host.run(f"find {path} -type d -delete", as_root=True)


def test_start_lists_all_missing_prerequisites_and_creates_nothing(host):
    host.run(
        ": > /etc/subgid; chmod 600 /dev/net/tun; mount --bind /dev/null $(which newuidmap)",
        as_root=True,
    )
    output = host.run("skep daemon --rootless", 1)
    for fix in ("newuidmap is not installed", "usermod --add-subgids", "modprobe tun"):
        assert fix in output
    assert not (host.home / ".local").exists()


def test_start_refuses_a_file_system_without_user_attributes(host):
    host.run("mkdir .local; mount -t ramfs ramfs .local", as_root=True)
    assert "choose a --data-root" in host.run("skep daemon --rootless", 1)


def test_daemon_with_delegated_cgroup_pauses_stops_and_is_reset(host, cgroup):
    # The data is behind a symlink, on a disk below /run.
    host.run("mkdir disk; ln -s /run/media .local")
    host.run("mkdir /run/media; mount --bind disk /run/media", as_root=True)
    host.start(cgroup=cgroup)
    host.run("""
        docker load -i busybox.tar
        docker run -d --name box -v data:/data -v ~/out:/out busybox sh -c '
            trap "touch /out/stopped; exit" TERM
            mkdir -p /data/db/x; chown -R 70 /data; echo up; sleep 999 & wait'
    """)
    host.wait_for("docker logs box", "up")
    assert "frozen 1" in host.run(f"docker pause box; cat {cgroup}/skep/*/cgroup.events")
    host.run("docker unpause box; docker commit box")
    assert "cannot join" in host.run("docker swarm join --token x 127.0.0.1:2377", 1)
    assert "is running" in host.run("skep rootless reset --force", 1)

    assert host.stop(f"kill -INT {SUPERVISOR}") == 0
    assert (host.home / "out/stopped").exists()

    assert "not a data root" in host.run("skep rootless reset --force --data-root ~/out", 1)
    host.run(example("rootless.md", "reset"))
    assert list((host.home / "disk/share").iterdir()) == []


@pytest.mark.soak
@pytest.mark.parametrize(
    "victim",
    [
        f"$(pgrep -P {SUPERVISOR})",
        f"$(pgrep -P $(pgrep -P {SUPERVISOR}) slirp4netns)",
        "$(pgrep -P $(cat $XDG_RUNTIME_DIR/skep-rootless/rootlesskit/child_pid) python)",
    ],
    ids=["rootlesskit", "slirp4netns", "daemon"],
)
def test_death_of_any_process_ends_all_others(host, victim):
    host.start()
    host.run("docker load -i busybox.tar; docker run -d --init --restart always busybox sleep 999")
    assert host.stop(f"kill -9 {victim}") == 1
    host.start()
    host.wait_for("docker ps", " Up ")
