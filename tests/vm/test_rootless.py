"""Rootless mode in a systemd user session with cgroup v2: the user unit, and limits."""

import os
import pwd
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.node.images import busybox_archive
from tests.integration.node.node import answers_ping
from tests.support.waiting import TIMEOUT_SCALE, wait_until

pytestmark = pytest.mark.skipif(not os.environ.get("SKEP_TEST_VM"), reason="needs make test-vm")

USER = "skep-rootless"
HOME = Path("/run/rootless-home")
LIMITED = """
docker run --rm --memory 64m --cpus 0.5 --pids-limit 20 -w /sys/fs/cgroup busybox \
    cat memory.max cpu.max pids.max
"""
LIMITS = "67108864\n50000 100000\n20"


class Session:
    """Runs commands as the user, outside her systemd instance, as a login shell does."""

    def __init__(self):
        self.account = pwd.getpwnam(USER)
        self.runtime_dir = Path(f"/run/user/{self.account.pw_uid}")

    def spawn(self, script, output=subprocess.PIPE):
        return subprocess.Popen(
            ["bash", "-ec", script],
            user=self.account.pw_uid,
            group=self.account.pw_gid,
            extra_groups=[],
            cwd=HOME,
            env={
                "HOME": str(HOME),
                "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                "PYTHONPATH": str(Path(__file__).parents[2]),
                "XDG_RUNTIME_DIR": str(self.runtime_dir),
                "DOCKER_HOST": f"unix://{self.runtime_dir}/skep.sock",
            },
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, script, exit_code=0):
        process = self.spawn(script)
        output, _ = process.communicate(timeout=60 * TIMEOUT_SCALE)
        assert process.returncode == exit_code, output
        return output.strip()


@pytest.fixture(scope="module")
def session():
    """Add a user with a home on ext4. The guest's root is an overlay that it discards."""
    for path in (sys.executable, __file__):
        for parent in Path(path).resolve().parents:
            parent.chmod(parent.stat().st_mode | 0o001)
    _run_as_root(f"""
        for module in tun loop crc32c_generic ext4; do modprobe $module; done
        chmod 666 /dev/net/tun
        mkdir {HOME}; truncate -s 1G {HOME}.img; mkfs.ext4 -q {HOME}.img; mount {HOME}.img {HOME}
        useradd -M -d {HOME} {USER}; chown {USER}: {HOME}
        systemctl start user@$(id -u {USER})
    """)
    (HOME / "busybox.tar").write_bytes(busybox_archive())
    yield Session()
    _run_as_root(f"""
        journalctl -n 60 --no-pager _UID=$(id -u {USER})
        systemctl stop user@$(id -u {USER})
        userdel -f {USER}; umount -l {HOME}; rmdir {HOME}; rm {HOME}.img
    """)


def _run_as_root(script):
    subprocess.run(["bash", "-ec", script], check=True)


def test_user_unit_applies_limits_and_survives_reload_and_restart(session):
    session.run(f"""
        mkdir -p .config/systemd/user/skep.service.d; cd $_
        printf '[Service]\\nTimeoutSec={120 * TIMEOUT_SCALE:.0f}\\n' > emulated.conf
    """)
    session.run("skep rootless install; docker load -i busybox.tar")
    assert session.run(LIMITED) == LIMITS
    session.run("docker run --rm --memory 16m busybox tail /dev/zero", 137)
    assert "controller cpuset" in session.run("docker create --cpuset-cpus 0 busybox true", 1)
    session.run("""
        docker run -d --init --restart always -p 8080:80 busybox httpd -f -h /etc
        systemctl --user reload skep
        systemctl --user restart skep
        curl -fsS --retry 200 --retry-delay 1 --retry-all-errors localhost:8080/hosts
        skep rootless uninstall
        skep rootless reset --force
    """)
    assert not (HOME / ".local/share/skep").exists()


def test_daemon_in_a_terminal_gets_a_delegated_scope(session):
    daemon = session.spawn("exec skep daemon --rootless", output=None)
    try:
        socket = session.runtime_dir / "skep.sock"
        wait_until(lambda: daemon.poll() is not None or answers_ping(socket), "the daemon", 60)
        session.run("docker load -i busybox.tar")
        assert session.run(LIMITED) == LIMITS
    finally:
        daemon.terminate()
    assert daemon.wait(60 * TIMEOUT_SCALE) == 0
