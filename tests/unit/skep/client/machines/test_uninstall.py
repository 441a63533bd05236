"""A removal deletes only what Skep has put on a machine. Its scripts run on files in a folder."""

import os
import re
import shutil
import subprocess
from hashlib import md5
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import pytest

from skep.api import data_root
from skep.client.machines import uninstall
from skep.client.machines.core.local_data import LocalData
from skep.client.machines.core.record import Departure, Record
from skep.client.machines.core.removal_state import MachineState
from skep.client.machines.local_data import list_state_backups
from skep.client.machines.machine import ScriptResult
from skep.client.machines.packages.install import PACKAGED_CONFIG
from skep.client.machines.setup.context import DOCKER_RELAY
from tests.fakes.machine import FakeMachine

_SOURCE = Path(data_root.__file__).parents[2]
_PATH = re.compile(r"/(etc/(skep|wireguard)|var/(lib|cache)/skep|usr/local|run/(systemd|wireg))")
_RELAY = "/usr/local/bin/docker"
# apt decides for real, on the folder's database. The commands that would change the system print.
_FUNCTIONS = """
wait_for_lock() { if [ "$1" = apt-mark ]; then "$@"; else echo "$@" >>"$ROOT/commands"; fi; }
groupdel() { echo groupdel "$@" >>"$ROOT/commands"; }
getent() { echo docker:x:999:; }
wg() { :; }
command() { false; }
"""

pytestmark = pytest.mark.skipif(not shutil.which("apt-get"), reason="needs apt")


class Folder(FakeMachine):
    """A machine whose files and packages are in a folder."""

    def __init__(self, root):
        super().__init__(api=SimpleNamespace(close=lambda: None))
        self.root = root
        self.put("/etc/skep/daemon.json", PACKAGED_CONFIG)
        for name in ("engine.db", "engine.db-wal", "origin.json", "layers/1/file"):
            self.put(f"/var/lib/skep/{name}", "data")
        for name in ("dpkg/status", "lib/apt/extended_states", "commands", "etc/apt/sources.list"):
            self.put(name, "")
        self.put(
            "apt.conf",
            f'Dir "{root}"; Dir::State "lib/apt"; Dir::State::status "{root}/dpkg/status";'
            'Dir::Cache ""; Dir::Log "";',
        )
        self.install("skep")

    def put(self, path, text, mode="w"):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open(mode) as stream:
            stream.write(text)

    def install(self, name, fields="", *, is_manual=True):
        heading = f"Package: {name}\nArchitecture: all\n"
        status = "Status: install ok installed\nVersion: 1\nMaintainer: a\nDescription: a\n"
        self.put("dpkg/status", f"{heading}{status}{fields}\n", "a")
        if not is_manual:
            self.put("lib/apt/extended_states", f"Package: {name}\nAuto-Installed: 1\n\n", "a")

    def run(self, script, *arguments, **options):
        if not _PATH.search(" ".join([script, *arguments])) and "dpkg-query" not in script:
            return super().run(script, *arguments, **options)
        words = [_PATH.sub(rf"{self.root}\g<0>", text) for text in (script, "sh", *arguments)]
        variables = {"ROOT": self.root, "APT_CONFIG": self.root / "apt.conf", "LC_ALL": "C"}
        variables |= {"DPKG_ADMINDIR": self.root / "dpkg", "PATH": os.environ["PATH"]}
        done = subprocess.run(
            ["sh", "-ec", *words], env=variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0 or options.get("check") is False, done.stderr
        return ScriptResult(done.stdout.replace(str(self.root), ""), done.stderr, done.returncode)

    def clean(self, *packages, should_delete_data=False, **fields):
        record = Record(version=1, packages=("skep", *packages), **fields)
        state = MachineState(destination="root@node1", record=record)
        return uninstall.clean_machine(
            self, state, Departure(unique=()), should_delete_data=should_delete_data
        )

    def list_files(self, path):
        return sorted(entry.name for entry in (self.root / path.lstrip("/")).glob("*"))

    def list_commands(self):
        return (self.root / "commands").read_text().splitlines()

    def list_purged(self):
        lines = (line for line in self.list_commands() if line.startswith("apt-get purge"))
        return sorted(name for line in lines for name in line.partition("Use-Pty=0")[2].split())


@pytest.fixture
def machine(tmp_path, monkeypatch):
    def run_attached(machine, script, *arguments):
        return machine.run(_FUNCTIONS + script, *arguments).stdout

    monkeypatch.setattr(uninstall, "run_detached", run_attached)
    return Folder(tmp_path)


def test_machine_without_files_of_the_user_ends_clean(machine):
    machine.put(_RELAY, DOCKER_RELAY)

    assert machine.clean(files=(_RELAY,), has_new_group=True) == []
    assert machine.list_commands() == ["dpkg --purge skep", "groupdel docker"]
    assert machine.list_files("/usr/local/bin") + machine.list_files("/var/lib") == []


@pytest.mark.parametrize("name", ["backup.key", "certs.d/registry/ca.crt", "daemon.json"])
def test_file_of_the_user_keeps_the_configuration_even_with_the_flag(machine, name):
    machine.put(f"/etc/skep/{name}", "mine")

    notes = machine.clean(should_delete_data=True)

    assert machine.list_commands()[0] == "dpkg --remove skep"
    assert notes == [f"kept /etc/skep, which has your {name.partition('/')[0]}"]


def test_group_that_the_record_does_not_list_stays(machine):
    machine.clean()

    assert machine.list_commands() == ["dpkg --purge skep"]


def test_docker_client_that_has_replaced_the_relay_stays(machine):
    machine.put(_RELAY, "\x7fELF")

    assert machine.clean(files=(_RELAY,)) == [f"kept {_RELAY}, which is no longer Skep's"]
    assert machine.list_files("/usr/local/bin") == ["docker"]


@pytest.mark.parametrize("name", ["swarm.old/raft.db", ".env", "engine.db.bak", "my site/index"])
def test_unknown_entry_keeps_the_data_root(machine, name):
    machine.put(f"/var/lib/skep/{name}", "mine")
    before = machine.list_files("/var/lib/skep")

    assert machine.clean() == [f"kept /var/lib/skep, which has {name.partition('/')[0]}"]
    assert machine.list_files("/var/lib/skep") == before


def test_flag_deletes_only_skeps_data_and_leaves_a_usable_data_root(machine):
    machine.put("/var/lib/skep/site/index", "mine")
    machine.put("/var/lib/skep/volumes/notes/_data/note", "data")

    assert machine.clean(should_delete_data=True) == ["kept /var/lib/skep, which has site"]
    assert machine.list_files("/var/lib/skep") == ["engine.db", "site"]
    assert (machine.root / "var/lib/skep/engine.db").read_text() == ""


def test_flag_deletes_a_managers_kept_state(machine):
    machine.put("/var/lib/skep/swarm-backups/1-20260131T120000Z/raft.db", "secrets")

    assert machine.clean(should_delete_data=True) == []
    assert machine.list_files("/var/lib") == []


@pytest.mark.parametrize(("ends_cluster", "kept"), [(False, ["1"]), (True, ["1", "2"])])
def test_leave_keeps_no_state_that_the_cluster_still_has(machine, ends_cluster, kept):
    root = "/var/lib/skep"
    machine.put(f"{root}/swarm-backups/1/raft.db", "an earlier cluster")
    machine.api.call = lambda *_, **__: machine.put(f"{root}/swarm-backups/2/raft.db", "this one")
    data = LocalData(data_root=root, state_backups=list_state_backups(machine, root))

    uninstall.leave_swarm(machine, data, Departure(), ends_cluster=ends_cluster)

    assert machine.list_files(f"{root}/swarm-backups") == kept


def iter_data_root_paths(file):
    """Yield the paths in the data root that a module names, by a literal or by a constant."""
    source = file.read_text()
    yield from re.findall(r'data_root / "([^"]+)', source)
    for constant in re.findall(r"data_root / ([A-Z_]+)\b", source):
        module = ".".join(file.relative_to(_SOURCE).with_suffix("").parts)
        yield str(getattr(import_module(module), constant))


def test_entries_that_the_daemon_creates_are_known():
    files = (file for name in ("agent", "engine") for file in (_SOURCE / name).rglob("*.py"))
    names = {path.partition("/")[0] for file in files for path in iter_data_root_paths(file)}

    assert names - {*data_root.OWN_ENTRIES} == set()


@pytest.mark.parametrize("has_vpn", [False, True])
def test_wireguard_stays_for_the_users_vpn(machine, has_vpn):
    names = ["wireguard-go", "wireguard-tools"]
    for name in names:
        machine.install(name)
    if has_vpn:
        machine.put("/etc/wireguard/wg0.conf", "[Interface]")

    machine.clean(*names)

    assert machine.list_purged() == ([] if has_vpn else names)


def test_packages_stay_that_the_user_may_rely_on(machine):
    machine.put("/etc/haproxy.cfg", "mine")
    checksum = md5(b"original", usedforsecurity=False).hexdigest()
    fields = {
        "ca-certificates": "Depends: openssl\n",
        "haproxy": f"Conffiles:\n {machine.root}/etc/haproxy.cfg {checksum}\n",
        **dict.fromkeys(("openssl", "openssh-client", "rsync", "runc"), ""),
    }
    for name, text in fields.items():
        machine.install(name, text, is_manual=False)
    machine.install("backups", "Recommends: rsync\n")
    machine.install("tini")

    machine.clean(*fields, former_packages=("backups",))

    assert machine.list_purged() == ["runc"]


@pytest.mark.parametrize("has_key", [False, True])
def test_purge_of_the_package_keeps_the_key_of_the_backups(machine, has_key):
    machine.put("/etc/skep/certs.d/ca.crt", "")
    if has_key:
        machine.put("/etc/skep/backup.key", "key")

    output = machine.run((_SOURCE / "packaging/deb/postrm").read_text(), "purge").stdout

    assert machine.list_files("/etc/skep") == ["backup.key"] * has_key
    assert (machine.root / "etc/skep").exists() == has_key
    assert ("/etc/skep/backup.key" in output) == has_key
