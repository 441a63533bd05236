"""A host with an unprivileged user: private mount, network and pid namespaces, without a route."""

import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.node.images import BUSYBOX, busybox_archive
from tests.integration.node.node import answers_ping
from tests.integration.rootless import host_init
from tests.integration.rootless.host_init import UID, USER
from tests.support import docker_plugins
from tests.support.waiting import TIMEOUT_SCALE, wait_until

RUNTIME_DIR = f"/run/user/{UID}"
SUPERVISOR = f"$(cat {RUNTIME_DIR}/skep-rootless/pid)"
_CHECKOUT = Path(__file__).resolve().parents[3]
_PROGRAMS = ("docker", "runc", "conmon", "rootlesskit", "slirp4netns", "newuidmap", "curl")
_AS_USER = ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups")

needs_rootlesskit = pytest.mark.skipif(
    os.geteuid() != 0 or not BUSYBOX.exists() or not all(map(shutil.which, _PROGRAMS)),
    reason=f"needs root to create the host, busybox-static, {', '.join(_PROGRAMS)}",
)


class RootlessHost:
    """Runs the user's commands and her daemon."""

    def __init__(self, init_pid, home):
        self.home = home
        self.log = home / "daemon.log"
        self.daemon = None
        self._init_pid = init_pid

    def spawn(self, script, *, as_root=False, cgroup="", output=subprocess.PIPE):
        """Start a bash script in the home directory."""
        enter = ("nsenter", f"--target={self._init_pid}", "--mount", "--net", "--pid")
        move = ("sh", "-ec", 'echo $$ > "$0/cgroup.procs"; exec "$@"', cgroup) if cgroup else ()
        path = f"{Path(sys.executable).parent}:{_find_docker_dir()}:/usr/bin:/bin"
        return subprocess.Popen(
            [*enter, *move, *(() if as_root else _AS_USER), "bash", "-ec", f"cd\n{script}"],
            env={
                "PATH": os.environ["PATH"] if as_root else path,
                "HOME": str(self.home),
                "USER": USER,
                "XDG_RUNTIME_DIR": RUNTIME_DIR,
                "DOCKER_HOST": f"unix://{RUNTIME_DIR}/skep.sock",
            },
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, script, exit_code=0, *, as_root=False):
        """Run a script, check its exit code unless that is None, and return its output."""
        with self.spawn(script, as_root=as_root) as process:
            try:
                output, _ = process.communicate(timeout=100 * TIMEOUT_SCALE)
            finally:
                process.kill()
        assert exit_code in (None, process.returncode), f"{output}\n{self.log.read_text()[-3000:]}"
        return output.strip()

    def wait_for(self, script, text):
        """Repeat a script until its output contains the text."""
        wait_until(lambda: text in self.run(script, None), f"{text!r} from {script}", 60)

    def start(self, command="skep daemon --rootless", cgroup=""):
        """Start the daemon, and wait until it responds."""
        with self.log.open("a") as log:
            self.daemon = self.spawn(f"exec {command}", cgroup=cgroup, output=log)
        wait_until(self._is_responding, "the daemon", 90)

    def stop(self, command=f"kill {SUPERVISOR}"):
        """End the daemon by a command, wait until all its processes are gone; return its code."""
        self.run(command)
        exit_code = self.daemon.wait(60 * TIMEOUT_SCALE)
        wait_until(lambda: not self.list_processes(), "the user's processes to exit")
        return exit_code

    def list_processes(self):
        """Return the processes of all users but root."""
        return self.run("ps -N -u 0 -o uid=,args=", None, as_root=True).splitlines()

    def _is_responding(self):
        assert self.daemon.poll() is None, self.log.read_text()[-3000:]
        return answers_ping(Path(f"/proc/{self._init_pid}/root{RUNTIME_DIR}/skep.sock"))


@contextmanager
def create_host(cgroup_version=0):
    """Yield a host, by default with this machine's cgroups. The home has busybox.tar."""
    with tempfile.TemporaryDirectory(prefix="skep-rootless-") as directory:
        home = Path(directory)
        _fill_home(home)
        command = [
            *("unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"),
            *(sys.executable, "-P", host_init.__file__, home, str(cgroup_version)),
            *_list_readable_dirs(),
        ]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as unshare:
            assert unshare.stdout.readline() == b"ready\n"
            init_pid = int(subprocess.check_output(["pgrep", "-P", str(unshare.pid)]))
            host = RootlessHost(init_pid, home)
            try:
                yield host
            finally:
                unshare.stdin.close()
                if host.daemon:
                    host.daemon.wait(60 * TIMEOUT_SCALE)


def _fill_home(home):
    (home / "busybox.tar").write_bytes(busybox_archive())
    (home / "daemon.log").touch()
    (home / ".docker").mkdir()
    for config in docker_plugins.CONFIGS[-1:]:
        (home / ".docker/cli-plugins").symlink_to((config / "cli-plugins").resolve())
    for path in (home, *home.iterdir()):
        os.chown(path, UID, UID)


def _find_docker_dir():
    return Path(shutil.which("docker")).resolve().parent


def _list_readable_dirs():
    """Return the interpreter, the clients and the checkout, whose own directory may be private."""
    paths = {Path(sys.prefix), Path(sys.base_prefix), _find_docker_dir(), *docker_plugins.CONFIGS}
    paths |= {path for path in _CHECKOUT.iterdir() if path.is_dir()}
    return paths | {path.resolve() for path in paths}
