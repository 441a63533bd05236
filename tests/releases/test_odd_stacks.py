"""Odd but valid stacks of a release keep working after an upgrade and a reboot of all nodes.

The release deploys tests/data/releases/stacks and backs up their volumes. Every command is that
of the release. Each test has its own stack, and also runs on a cluster that is not upgraded, which
shows that the expected results are the release's own.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from tests.integration.application.images import save_database
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import create_swarm
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.releases.record import TRANSCRIPTS, write_command
from tests.releases.upgrade import reboot, upgrade
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(600)]  # the first test also sets the cluster up

VERSIONS = ("0.4.0", "0.5.0")


@dataclass(frozen=True)
class Operator:
    """The user of a cluster, who has the `skep` command of a release."""

    version: str
    hosts: Cluster
    bin_dir: Path

    def run(self, commands: str, exit_code: int = 0) -> str:
        """Run commands on the manager; return their output."""
        script = f"PATH={self.bin_dir}:$PATH\n{commands}"
        return shell.run(self.hosts[0], script, exit_code, timeout_s=200)

    def deploy(self, stack: str, round_number: int = 1) -> str:
        """Deploy a stack. Another round changes a variable of its services."""
        return self.run(f"ROUND={round_number} skep stack deploy -c {stack}.yaml")

    def list_containers(self, service: str) -> list[tuple[UpgradableHost, str]]:
        """Return a service's running containers from the engines, whose view is never stale."""
        listing = ("ps", "-q", f"--filter=label=com.docker.swarm.service.name={service}")
        return [(host, ref) for host in self.hosts for ref in host.docker(*listing).stdout.split()]

    def execute(self, service: str, script: str) -> list[str]:
        """Wait until a script succeeds in a service's only task; return the words of its output."""
        outputs = []

        def has_succeeded() -> bool:
            containers = self.list_containers(service)
            assert len(containers) <= 1, f"{service} runs twice"
            for host, container in containers:
                result = host.docker("exec", container, "sh", "-ec", script, check=False)
                if result.returncode == 0:
                    outputs.append(result.stdout)
            return bool(outputs)

        wait_until(has_succeeded, f"`{script}` in a task of {service}", 60)
        return outputs[0].split()

    def write(self, service: str, text: str, *paths: str) -> None:
        """Write the same text to files in a service's task."""
        self.execute(service, f"echo {text} | tee {' '.join(paths)}")

    def check_deploys(self, stack: str, *services: str) -> None:
        """Check that the unchanged file replaces no task, and that a change reaches them all."""
        before = [self.list_containers(service) for service in services]
        self.deploy(stack)
        assert [self.list_containers(service) for service in services] == before

        self.deploy(stack, 2)
        for service in services:
            assert self.execute(service, "echo $ROUND") == ["2"]

    def check_refused(self, stack: str, volume: str) -> None:
        """Check that a stack's deploy is refused for a volume, and creates no service."""
        assert volume in self.run(f"skep stack deploy -c {stack}.yaml", exit_code=1)
        assert self.run(f"docker service ls -q --filter name={stack}_") == ""


def _set_up_wiki(operator: Operator) -> None:
    operator.deploy("wiki")
    operator.write("wiki_app", "saved", "/pages/text", "/theme/text")
    operator.run("skep volume backup wiki_pages wiki_theme")
    operator.write("wiki_app", "newer", "/pages/text", "/theme/text")
    if operator.version == "0.4.0":
        operator.deploy("mirror")


def _set_up_ledger(operator: Operator) -> None:
    operator.deploy("ledger")
    operator.write("ledger_app", "saved", "/rows/n", "/log/n")
    operator.run("skep volume backup ledger_rows ledger_log")
    operator.write("ledger_app", "damaged", "/rows/n", "/log/n")


def _set_up_notes(operator: Operator) -> None:
    operator.deploy("notes")
    operator.run("skep volume backup notes_data")
    operator.execute("notes_app", "echo newer >>/data/text")


def _set_up_caches(operator: Operator) -> None:
    if operator.version == "0.4.0":
        operator.deploy("caches")
        _save_in_caches(operator, "saved")
        operator.run("skep volume backup caches_data")
        _save_in_caches(operator, "newer")


def _save_in_caches(operator: Operator, text: str) -> None:
    for name in ("queue", "sessions"):
        script = f"redis-cli set key {text}-{name} && redis-cli save"
        assert operator.execute(f"caches_{name}", script) == ["OK", "OK"]


def _read_caches(operator: Operator) -> list[str]:
    script = "redis-cli -e get key"
    return operator.execute("caches_queue", script) + operator.execute("caches_sessions", script)


@pytest.fixture(
    scope="module",
    params=[
        *(pytest.param((version, True), id=version) for version in VERSIONS),
        *(
            pytest.param((version, False), id=f"{version}-not-upgraded", marks=pytest.mark.release)
            for version in VERSIONS
        ),
    ],
)
def operator(request: pytest.FixtureRequest, tmp_path_factory) -> Iterator[Operator]:
    """Provide a manager and a worker that run the stacks, after the upgrade and the reboot."""
    version, is_upgraded = request.param
    release, directory = cache_release(version), tmp_path_factory.mktemp("operator")
    redis = save_database("redis")
    with hosts_on_a_lan(2, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=1, heartbeat="1m")
        load_busybox(hosts)
        for host in hosts:
            host.docker("load", stdin=redis)
        shutil.copytree(TRANSCRIPTS / "stacks", shell.home(hosts[0]), dirs_exist_ok=True)
        operator = Operator(version, hosts, write_command(release, directory / "bin"))
        secret = f"RESTIC_REPOSITORY={directory}/backups\nRESTIC_PASSWORD=a-long-password\n"
        hosts[0].docker("secret", "create", "backups", "-", stdin=secret.encode())
        # Trial restores would only cost time.
        trials = "" if version == "0.4.0" else "skep.backup.trial=off"
        operator.run(f"skep cluster label skep.backup.repository=backups {trials}")
        with ThreadPoolExecutor() as pool:
            steps = (_set_up_wiki, _set_up_ledger, _set_up_notes, _set_up_caches)
            list(pool.map(lambda set_up: set_up(operator), steps))
        if is_upgraded:
            upgrade(hosts)
        reboot(hosts)
        assert hosts[0].skep("compatibility", "show", "-q").strip() == version
        yield operator


def test_two_redis_servers_share_a_volume_if_their_release_let_them(operator: Operator) -> None:
    if operator.version != "0.4.0":
        operator.check_refused("caches", "caches_data")
        return
    assert _read_caches(operator) == ["newer-queue", "newer-sessions"]

    operator.check_deploys("caches", "caches_queue", "caches_sessions")
    assert _read_caches(operator) == ["newer-queue", "newer-sessions"]

    operator.run("skep volume restore caches_data --replace")
    assert _read_caches(operator) == ["saved-queue", "saved-sessions"]


def test_second_stack_writes_to_a_foreign_volume_if_its_release_let_it(operator: Operator) -> None:
    if operator.version != "0.4.0":
        operator.check_refused("mirror", "wiki_pages")
        return
    assert operator.execute("mirror_app", "wget -qO- http://127.0.0.1/text") == ["newer"]

    operator.check_deploys("mirror", "mirror_app")

    operator.write("mirror_app", "mirrored", "/pages/other")
    assert operator.execute("wiki_app", "cat /pages/other") == ["mirrored"]


def test_restore_of_one_volume_takes_the_other_only_if_its_release_did(operator: Operator) -> None:
    read = partial(operator.execute, "wiki_app", "cat /pages/text /theme/text")
    takes_all = operator.version != "0.4.0"
    assert read() == ["newer", "newer"]
    operator.check_deploys("wiki", "wiki_app")

    operator.run("skep volume restore wiki_theme --replace")
    assert read() == ["saved" if takes_all else "newer", "saved"]

    # A backup after the upgrade takes both volumes in one stop, and must not widen the restore.
    operator.write("wiki_app", "again", "/pages/text", "/theme/text")
    operator.run("skep volume backup wiki_pages wiki_theme")
    operator.write("wiki_app", "newest", "/pages/text", "/theme/text")
    operator.run("skep volume restore wiki_theme --replace")
    assert read() == ["again" if takes_all else "newest", "again"]


def test_backups_of_two_volumes_that_must_match_come_back(operator: Operator) -> None:
    read = partial(operator.execute, "ledger_app", "test -e /tmp/up; cat /rows/n /log/n")
    assert read() == ["damaged", "damaged"]
    operator.check_deploys("ledger", "ledger_app")

    if operator.version == "0.4.0":  # it restores them apart, and the service fails in between
        operator.run("skep volume restore ledger_rows --replace", exit_code=1)
    operator.run("skep volume restore ledger_log --replace")

    assert read() == ["saved", "saved"]


def test_own_dump_loads_and_its_migration_does_not_run_again(operator: Operator) -> None:
    read = partial(operator.execute, "notes_app", "cat /data/text")
    assert read() == ["migrated", "newer"]

    operator.check_deploys("notes", "notes_app")
    assert read() == ["migrated", "newer"]

    operator.run("skep volume restore notes_data --replace")
    assert read() == ["migrated"]
