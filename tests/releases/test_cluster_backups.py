"""A release's backup of its cluster comes back on this version, with the release's own commands."""

from __future__ import annotations

import shutil
from functools import partial
from pathlib import Path

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.releases import RELEASES, UpgradableHost, cache_release
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    read_in_task,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import init_swarm, wait_until_settled
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.releases.record import write_command

pytestmark = [needs_hosts, pytest.mark.timeout(300)]

_WITHOUT_REPOSITORIES = ("0.1.0", "0.2.0", "0.3.0")
_SLEEP = ("busybox", "sleep", "1d")
_BACK_UP_TO_REPOSITORY = """
cat >backups.env <<END
RESTIC_REPOSITORY={repository}
RESTIC_PASSWORD=a-long-password
SKEP_CLUSTER_KEY=SKEPBACKUP-1-$(openssl rand -base64 32)
END
docker secret create backups backups.env
skep cluster label skep.backup.repository=backups
docker exec "$(docker ps -q --filter name=^db)" sh -c 'echo saved >/data/row'
skep volume backup rows
skep cluster backup --repository
"""


@pytest.mark.parametrize("version", RELEASES)
def test_lost_cluster_of_a_release_comes_back_on_this_version(version: str, tmp_path: Path) -> None:
    release = cache_release(version)
    bin_dir = write_command(release, tmp_path / "bin")
    has_repository = version not in _WITHOUT_REPOSITORIES

    def run(host: UpgradableHost, commands: str) -> str:
        return shell.run(host, f"PATH={bin_dir}:$PATH\n{commands}")

    def check_state(host: UpgradableHost) -> None:
        assert read_in_task(host, "web", "/run/secrets/password") == "hush"
        assert host.get("/services/web")["Spec"] == spec
        level = "0.2.0" if version == "0.1.0" else version
        assert host.skep("compatibility", "show", "-q").strip() == level

    with hosts_on_a_lan(2, partial(UpgradableHost, program=release)) as hosts:
        lost, fresh = hosts
        fresh.program = None
        start_all(hosts)
        init_swarm(lost)
        wait_until_settled([lost], managers=1)
        load_busybox([lost])
        lost.docker("secret", "create", "password", "-", stdin=b"hush")
        create_service(lost, "web", "--secret=password", *_SLEEP)
        wait_for_tasks(lost, "web", 1)
        spec = lost.get("/services/web")["Spec"]
        run(lost, "skep cluster backup cluster.bak --key-file cluster.key")
        if has_repository:
            mount = "--mount=src=rows,dst=/data"
            create_service(lost, "db", "--label=skep.stateful=true", mount, *_SLEEP)
            wait_for_tasks(lost, "db", 1)
            run(lost, _BACK_UP_TO_REPOSITORY.format(repository=tmp_path / "backups"))
        lost.kill_processes()
        shutil.copytree(shell.home(lost), shell.home(fresh), dirs_exist_ok=True)

        if has_repository:  # it also has the image
            run(fresh, "skep cluster restore --repository-file backups.env")
            check_state(fresh)
            run(fresh, "skep node recover --all")
            assert read_in_task(fresh, "db", "/data/row") == "saved\n"
            fresh.docker("swarm", "leave", "--force")
        load_busybox([fresh])
        run(fresh, "skep cluster restore cluster.bak --key-file cluster.key")
        check_state(fresh)
