"""Rented servers and a laptop: booted Debian systems on one LAN, reached only through ssh.

    with boot_fleet("debian12", "debian13") as fleet:
        fleet.run(f"skep cluster init admin@node1 --yes --package {package_for('debian12')}")
        fleet.servers[0].run("systemctl", "is-active", "skep")

The servers are node1, node2 and so on. They accept the laptop's key for `root`, for `admin`, whose
sudo asks for no password, and for `careful`, whose sudo asks for SUDO_PASSWORD. The laptop knows
their names from its ssh configuration alone. It is also their router, and serves their apt mirror.
"""

import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.integration.cluster.lan import Lan, run
from tests.integration.machines.systems import (
    build_fresh_system,
    build_mirror,
    build_prepared_system,
)
from tests.integration.node.systemd_machine import SystemdMachine
from tests.support.waiting import TIMEOUT_SCALE

SUDO_PASSWORD = "correct horse"
_MIRROR_PORT = 3142
_SET_UP = """
rm /etc/ssh/ssh_host_*
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
for user in admin careful; do useradd -m -s /bin/bash -G sudo $user; done
echo "careful:$2" | chpasswd
echo 'admin ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/admin
for home in /root /home/admin /home/careful; do
    mkdir -p $home/.ssh
    echo "$1" >$home/.ssh/authorized_keys
    chown -R --reference=$home $home/.ssh
done
: >/etc/machine-id
: >/etc/resolv.conf
rm -rf /var/lib/apt/lists/*
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
"""


class Server(SystemdMachine):
    """A booted system with an address on the LAN."""

    def __init__(self, root, system, lan, number, router):
        super().__init__(root, f"node{number + 1}", lan.namespace(number))
        self.system, self.number, self.address = system, number, lan.address(number)
        self._lan, self._router = lan, router

    def install(self, archive, public_key):
        """Unpack the system, and set it up as a provider would."""
        self.root.mkdir()
        run("tar", "-C", str(self.root), "-xf", str(archive))
        run("chroot", str(self.root), "sh", "-ec", _SET_UP, "-", public_key, SUDO_PASSWORD)
        files = {
            "hostname": f"{self.hostname}\n",
            "hosts": f"127.0.0.1 localhost\n127.0.1.1 {self.hostname}\n",
            "apt/sources.list": (
                f"deb [trusted=yes] http://{self._router}:{_MIRROR_PORT}/{self.system} ./\n"
            ),
        }
        for name, text in files.items():
            (self.root / "etc" / name).write_text(text)

    def boot(self):
        netns = self._lan.namespace(self.number)
        run("ip", "-n", netns, "route", "replace", "default", "via", self._router)
        super().boot()

    def reboot(self):
        self.power_off()
        self.power_on()

    def power_on(self):
        """Boot after `power_off`, without the network state that the kernel had before."""
        self._lan.replace_host(self.number)
        self._lan.plug(self.number)
        self.boot()

    def docker(self, *arguments):
        """Run this machine's docker CLI against the server's socket; return its stdout."""
        return run("docker", "-H", f"unix://{self.mounted_root}/run/skep.sock", *arguments).strip()


class Fleet:
    """The servers, and the laptop: its `home`, its `address`, and `enter`, a command's prefix."""

    def __init__(self, lan, home):
        self.lan, self.home = lan, home
        self.address, self.enter = lan.add_server_address()
        self.servers = []
        self.variables = {"DOCKER_CONFIG": str(home / ".docker")}

    @property
    def environment(self):
        """The laptop's variables. Its docker and skep have no daemon, and no context at first."""
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("DOCKER_", "SSH_"))}
        path = f"{self.home}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
        return {**inherited, "PATH": path, **self.variables}

    def start(self, commands, stdin=subprocess.DEVNULL):
        """Start shell commands on the laptop, in a session of their own, without a terminal."""
        return subprocess.Popen(
            [*self.enter, "bash", "-e", "-o", "pipefail", "-c", commands],
            cwd=self.home,
            env=self.environment,
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def run(self, commands, exit_code=0, timeout_s=600):
        """Run shell commands on the laptop; check their exit code, and return all their output."""
        with self.start(commands) as process:
            try:
                output, _ = process.communicate(timeout=timeout_s * TIMEOUT_SCALE)
            finally:
                process.kill()
        assert process.returncode == exit_code, f"{commands}\n{output}"
        return output

    def configure_ssh(self):
        """Give the laptop an `ssh` that knows the servers' names and keys."""
        known_hosts, config = "", ""
        for server in self.servers:
            host_key = (server.root / "etc/ssh/ssh_host_ed25519_key.pub").read_text()
            known_hosts += f"{server.address} {host_key}"
            config += f"Host {server.hostname}\nHostName {server.address}\n"
        (self.home / "known_hosts").write_text(known_hosts)
        (self.home / "ssh_config").write_text(
            f"{config}Host *\nIdentityFile {self.home}/key\nIdentitiesOnly yes\n"
            f"IdentityAgent none\nUserKnownHostsFile {self.home}/known_hosts\n"
            "KexAlgorithms curve25519-sha256\n"
        )
        program = self.home / "bin/ssh"
        program.parent.mkdir()
        program.write_text(
            f'#!/bin/sh\nexec {shutil.which("ssh")} -F {self.home}/ssh_config "$@"\n'
        )
        program.chmod(0o755)


@contextmanager
def boot_fleet(*systems, is_fresh=False):
    """Yield a fleet with one server for each of these systems, such as "debian12".

    is_fresh:  the servers lack Skep's dependencies too, so that apt has to install them.
    """
    build_system = build_fresh_system if is_fresh else build_prepared_system
    archives = {system: build_system(system) for system in dict.fromkeys(systems)}
    lan = Lan(secrets.token_hex(3), len(systems))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fleet-")))
        stack.callback(lan.destroy)
        lan.build()
        (folder / "laptop").mkdir()
        fleet = Fleet(lan, folder / "laptop")
        stack.enter_context(_serve_mirrors(fleet, folder / "mirrors", archives))
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(fleet.home / "key"))
        public_key = (fleet.home / "key.pub").read_text().strip()
        for number, system in enumerate(systems):
            server = Server(folder / f"node{number + 1}", system, lan, number, fleet.address)
            stack.callback(server.destroy)
            server.install(archives[system], public_key)
            fleet.servers.append(server)
        with ThreadPoolExecutor() as pool:
            list(pool.map(Server.boot, fleet.servers))
        fleet.configure_ssh()
        yield fleet


@contextmanager
def _serve_mirrors(fleet, folder, systems):
    folder.mkdir()
    for system in systems:
        (folder / system).symlink_to(build_mirror(system))
    address = f"{fleet.address}:{_MIRROR_PORT}"
    command = [*fleet.enter, "busybox", "httpd", "-f", "-p", address, "-h", str(folder)]
    with subprocess.Popen(command) as server:
        try:
            yield
        finally:
            server.terminate()
