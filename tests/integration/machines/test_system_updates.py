"""A system's own updates on a booted manager with autolock, under steady requests.

The packages come from Debian's mirror, and their scripts run as on any server.
"""

import hashlib
import json
import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.process.version import installed_version
from tests.integration.cluster.lan import run
from tests.integration.cluster.steady_client import steady_load
from tests.integration.machines.fleet import boot_fleet
from tests.integration.machines.old_releases import build_old_package
from tests.integration.node.debian import RELEASES, package_for
from tests.integration.node.images import busybox_archive
from tests.manual.pages import example
from tests.suite.namespaces import machine_network
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(2400)]

STACK = """
version: "3.8"
services:
  web:
    image: busybox
    command: [sh, -c, "mkdir /www; echo hello >/www/index.html; exec httpd -f -h /www"]
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: ["data:/data"]
  routed:
    image: busybox
    command: [sh, -c, "mkdir /www; echo hello >/www/index.html; exec httpd -f -h /www"]
    stop_signal: SIGKILL
    ports: ["8081:80"]
    deploy: {labels: {skep.http.port: "80"}}
volumes: {data: {}}
"""
PORTS = (8080, 8081)
DEBIAN_SOURCES = """\
deb http://deb.debian.org/debian bookworm main
deb http://deb.debian.org/debian-security bookworm-security main
"""
SKEP_SOURCE = "deb [trusted=yes] file:/srv/skep bookworm main\n"
APT_SETTINGS = """\
APT::Get::Assume-Yes "true";
APT::Install-Recommends "false";
Acquire::Languages "none";
DPkg::Options { "--force-confdef"; "--force-confold"; };
"""
UPDATED = ("runc", "conmon", "haproxy", "python3.11", "libc6", "libnftables1", "nftables")
# Holds dpkg at the worst moment: Skep's old files are gone, and its daemon still runs.
PAUSE = """
[ "$(dpkg-query -W -f '${db:Status-Status}' skep)" = unpacked ] || exit 0
touch /run/unpacked
until [ -e /run/resume ]; do sleep 0.2; done
"""


class Manager:
    """The only node of a cluster."""

    def __init__(self, fleet):
        self.fleet, (self.server,) = fleet, fleet.servers
        self.root, self.docker, self.unlock_key = self.server.root, self.server.docker, ""

    def start(self, script, *, is_online=False):
        """Start a script as root. With `is_online`, it has the network of the test's machine."""
        pid = self.server.mounted_root.parts[2]
        namespaces = ("-m", "-p") if is_online else ("-a",)
        variables = ("PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive")
        command = ["nsenter", "-t", pid, *namespaces, "-r", "-w", "env", "-i", *variables]
        with machine_network(), (self.root / "root/output").open("w") as output:
            return subprocess.Popen(
                [*command, "sh", "-ec", f"cd /root\n{script}"],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def finish(self, process, exit_code=0):
        process.wait()
        output = (self.root / "root/output").read_text()
        assert process.returncode == exit_code, output[-5000:]
        return output

    def run(self, script, exit_code=0, *, is_online=False):
        return self.finish(self.start(script, is_online=is_online), exit_code)

    def download(self, script):
        """Run a script that reaches Debian's mirror."""
        resolver = self.root / "etc/resolv.conf"
        resolver.write_text(Path("/etc/resolv.conf").read_text())
        self.run(script, is_online=True)
        resolver.write_text("")

    def get_daemon_pid(self):
        return self.server.run("systemctl", "show", "--value", "-p", "MainPID", "skep").strip()

    def get_version(self, package="skep"):
        return self.server.run("dpkg-query", "-W", "-f", "${Version}", package)

    def get_state(self):
        return self.docker("info", "-f", "{{.Swarm.LocalNodeState}}")

    def list_containers(self):
        template = "{{.Name}} {{.State.Pid}} {{.State.StartedAt}}"
        return self.docker("inspect", "-f", template, *sorted(self.docker("ps", "-q").split()))

    def list_reasons(self):
        status = self.server.run("skep", "status", "--format", "json", check=False)
        return [problem["Reason"] for problem in json.loads(status)["Problems"]]

    def is_serving(self):
        requests = (f"curl -sfm 2 http://{self.server.address}:{port}/" for port in PORTS)
        with self.fleet.start("\n".join(requests)) as process:
            return process.communicate()[0] == "hello\n" * len(PORTS)

    def unlock(self):
        wait_until(lambda: self.get_state() == "locked", "the locked manager", 120)
        socket = f"unix://{self.server.mounted_root}/run/skep.sock"
        command = ["docker", "-H", socket, "swarm", "unlock"]
        subprocess.run(command, input=self.unlock_key, text=True, check=True)

    def reboot(self):
        self.server.reboot()
        self.unlock()
        wait_until(self.is_serving, "the services after the reboot", 120)

    def use_workers(self):
        """Unpack a new image, and copy a file: the daemon starts Python for both."""
        file = self.fleet.home / "file"
        file.write_text(self.get_version() + self.get_daemon_pid())
        run("tar", "-C", str(file.parent), "-cf", f"{file}.tar", file.name)
        container = self.docker("create", self.docker("import", f"{file}.tar"), "none")
        self.docker("cp", f"{container}:/file", f"{file}.copy")
        self.docker("rm", container)
        assert Path(f"{file}.copy").read_text() == file.read_text()

    @contextmanager
    def undisturbed(self):
        """Check that no request fails, no container restarts, and Debian's HAProxy stays off."""
        laptop, address = Path(self.fleet.enter[1].removeprefix("--net=")), self.server.address
        containers = self.list_containers()
        with (
            steady_load(laptop, address, PORTS[0], 3) as direct,
            steady_load(laptop, address, PORTS[1], 3) as routed,
        ):
            yield
        assert (direct.lost, routed.lost) == ([], [])
        assert min(direct.sent, routed.sent) > 0
        assert self.list_containers() == containers
        state = self.run("systemctl show --value -p ActiveState -p UnitFileState haproxy")
        assert state.split() == ["inactive", "disabled"]


def publish(root, *systems):
    """Write an apt repository with this checkout's packages, in the layout of a release."""
    for system in systems:
        package, suite = package_for(system), root / "dists" / RELEASES[system]
        architecture = package.stem.rpartition("_")[2]
        index = suite / f"main/binary-{architecture}/Packages"
        index.parent.mkdir(parents=True)
        shutil.copy(package, root)
        digest, size, _ = describe_file(package, package.parent).split()
        fields = run("dpkg-deb", "--field", str(package))
        index.write_text(f"{fields}Filename: {package.name}\nSize: {size}\nSHA256: {digest}\n")
        (suite / "Release").write_text(
            f"Origin: Skep\nCodename: {suite.name}\nDate: Thu, 01 Jan 2026 00:00:00 UTC\n"
            f"Components: main\nSHA256:\n {describe_file(index, suite)}\n"
        )


def describe_file(file, folder):
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    return f"{digest} {file.stat().st_size} {file.relative_to(folder)}"


@contextmanager
def boot_manager(*tools, package=None):
    """Yield a manager on Debian 12, which has these packages too, and Skep's from a file."""
    package = package or package_for("debian12")
    with boot_fleet("debian12") as fleet:
        manager = Manager(fleet)
        shutil.copy(package, manager.root / "root/skep.deb")
        (manager.root / "etc/apt/sources.list").write_text(DEBIAN_SOURCES)
        (manager.root / "etc/apt/apt.conf.d/99test").write_text(APT_SETTINGS)
        manager.run("systemctl mask --now apt-daily.timer apt-daily-upgrade.timer")
        packages = " ".join(("/root/skep.deb", "needrestart", *tools))
        manager.download(f"apt-get update; apt-get install --download-only {packages}")
        manager.run(f"NEEDRESTART_SUSPEND=1 apt-get install {packages}")
        # Ubuntu's default: restart without asking.
        (manager.root / "etc/needrestart/conf.d/auto.conf").write_text("$nrconf{restart} = 'a';\n")
        (fleet.home / "busybox.tar").write_bytes(busybox_archive())
        (fleet.home / "stack.yml").write_text(STACK)
        manager.docker("load", "-i", str(fleet.home / "busybox.tar"))
        manager.docker("swarm", "init", "--autolock", "--advertise-addr", manager.server.address)
        manager.unlock_key = manager.docker("swarm", "unlock-key", "-q")
        stack = str(fleet.home / "stack.yml")
        manager.docker("stack", "deploy", "-d", "--resolve-image=never", "-c", stack, "shop")
        wait_until(manager.is_serving, "the stack", 120)
        yield manager


def make_outdated(manager, packages):
    """Lower the packages' versions in dpkg's records, so that the mirror has updates."""
    status = manager.root / "var/lib/dpkg/status"
    text = status.read_text()
    for version in {manager.get_version(package) for package in packages}:
        text = re.sub(rf"(?<= ){re.escape(version)}(?=\)|\n)", f"{version}~old", text)
    status.write_text(text)


def switch_to_debian13(manager):
    """Switch the sources as the manual does, and fetch the packages."""
    manager.download(example("update-the-system.md", "switch-sources"))
    manager.download("apt-get full-upgrade --download-only")


def test_unattended_upgrades_and_needrestart_leave_skep_running_and_status_warns():
    with boot_manager("unattended-upgrades", "nftables") as manager:
        publish(manager.root / "srv/skep", "debian12")
        (manager.root / "etc/apt/sources.list.d/skep.list").write_text(SKEP_SOURCE)
        (manager.root / "etc/apt/apt.conf.d/99everything").write_text(
            'Unattended-Upgrade::Origins-Pattern { "origin=*"; };\n'
            'Unattended-Upgrade::Remove-Unused-Dependencies "true";\n'
            'Unattended-Upgrade::MinimalSteps "false";\n'
        )
        make_outdated(manager, (*UPDATED, "skep"))
        manager.run("apt-mark auto skep")
        manager.download("apt-get update; unattended-upgrade --download-only")
        assert "Inst skep " in manager.run("apt-get upgrade --simulate")
        assert "outdated-libraries" not in manager.list_reasons()
        daemon = manager.get_daemon_pid()

        with manager.undisturbed():
            manager.run("unattended-upgrade -v; apt-get autoremove")
            report = manager.run("needrestart -r a")

        assert [name for name in UPDATED if manager.get_version(name).endswith("~old")] == []
        assert manager.get_version().endswith("~old")
        assert (manager.get_daemon_pid(), manager.get_state()) == (daemon, "active")
        assert "systemctl restart skep.service" in report.partition("being deferred")[2]
        listed = manager.run(example("update-the-system.md", "needrestart"))
        assert "skep.service" in listed
        wait_until(lambda: "outdated-libraries" in manager.list_reasons(), "the warning", 60)
        manager.use_workers()
        assert "cryptography-" in manager.run(example("update-the-system.md", "bundled"))

        # Without the exemption, the same command locks the manager.
        manager.run("rm /etc/needrestart/conf.d/skep.conf; needrestart -r a")
        manager.unlock()

        manager.reboot()
        assert "outdated-libraries" not in manager.run("skep doctor --format json")


def test_upgrade_to_debian_13_with_skeps_source_keeps_the_services_running():
    with boot_manager() as manager:
        publish(manager.root / "srv/skep", "debian12", "debian13")
        (manager.root / "etc/apt/sources.list.d/skep.list").write_text(SKEP_SOURCE)
        switch_to_debian13(manager)
        (manager.root / "root/pause").write_text(PAUSE)
        (manager.root / "etc/dpkg/dpkg.cfg.d/pause").write_text("post-invoke=sh /root/pause\n")
        daemon, folder = manager.get_daemon_pid(), manager.root / "usr/lib/skep/lib"
        unpacked = manager.server.mounted_root / "run/unpacked"

        with manager.undisturbed():
            apt = manager.start(example("update-the-system.md", "full-upgrade"))
            wait_until(lambda: unpacked.exists() or apt.poll() is not None, "dpkg", 1200)
            assert unpacked.exists(), manager.finish(apt)
            assert not list(folder.glob("python3.11/**/*.py"))
            manager.use_workers()
            first_manager = manager.server.run("pgrep", "-f", "own_program.py manager").strip()
            manager.server.run("kill", "-KILL", first_manager)
            manager.unlock()
            assert manager.get_daemon_pid() == daemon
            (folder / "python3.11/site-packages/engine/__pycache__").mkdir(
                parents=True, exist_ok=True
            )
            unpacked.with_name("resume").touch()
            manager.finish(apt)
            manager.unlock()
            manager.run("apt-get autoremove --purge")
            manager.use_workers()

        assert manager.get_version() == f"{installed_version()}~debian13"
        assert [path.name for path in folder.iterdir()] == ["python3.13"]
        assert not (manager.root / "usr/bin/python3.11").exists()
        manager.reboot()


def test_upgrade_to_debian_13_without_skeps_source_never_removes_skep():
    with boot_manager() as manager:
        switch_to_debian13(manager)

        with manager.undisturbed():
            # As if the new release had a conflict with the old Python.
            refusal = manager.run("apt-get full-upgrade python3.11-", exit_code=100)
            assert "this upgrade would remove the package skep" in refusal
            assert "bookworm" in manager.run("cat /etc/os-release")

            manager.run("apt-get full-upgrade; apt-get autoremove --purge")
            manager.use_workers()

        assert "trixie" in manager.run("cat /etc/os-release")
        assert manager.get_version() == f"{installed_version()}~debian12"
        assert manager.get_state() == "active"
        manager.reboot()

        package = shutil.copy(package_for("debian13"), manager.root / "root")
        manager.download(f"apt-get install --download-only /root/{Path(package).name}")
        with manager.undisturbed():
            manager.run(f"apt-get install /root/{Path(package).name}")
            manager.unlock()

        manager.run("apt-get purge skep")
        assert manager.run("pgrep -a 'conmon|haproxy|skep' || find /etc -name '*skep*'") == ""


def test_backup_leads_back_to_the_previous_release_with_the_volumes_data():
    new = package_for("debian12")
    with boot_manager(package=build_old_package("0.5.0", "debian12")) as manager:
        shutil.copy(new, manager.root / "root/new.deb")
        shutil.copy(shutil.which("docker"), manager.root / "usr/bin/docker")
        manager.run("mv skep.deb old-skep.deb")
        manager.run(example("upgrades.md", "upgrade-backup"))
        manager.run("apt-get install /root/new.deb")
        manager.unlock()
        manager.docker("exec", manager.docker("ps", "-qf", "name=shop_web"), "touch", "/data/row")
        daemon = manager.get_daemon_pid()

        with manager.undisturbed():
            refusal = manager.run(example("upgrades.md", "downgrade"))
        assert "WAIT:" in refusal
        assert manager.get_daemon_pid() == daemon
        manager.run("apt-get install /root/new.deb")
        manager.unlock()

        manager.run(example("upgrades.md", "restore-backup"))

        wait_until(manager.is_serving, "the restored services", 120)
        assert manager.docker("node", "ls", "--format={{.EngineVersion}}").split()[-1] == "0.5.0"
        web = manager.docker("ps", "-qf", "name=shop_web")
        assert manager.docker("exec", web, "ls", "/data") == "row"
