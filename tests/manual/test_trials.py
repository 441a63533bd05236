"""The example of docs/reference/trials.md, with restic. The tests build on each other."""

import re

import pytest

from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(600)]
HOSTS = 1

# The server needs its journal, which is in a volume of the image. It marks each start in its data.
DOCKERFILE = """\
FROM busybox
VOLUME /journal
STOPSIGNAL SIGKILL
HEALTHCHECK --interval=1s --start-period=60s CMD test -e /ready
CMD [ -e /data/rows ] || echo order | tee /data/rows >/journal/last; \\
    cat /journal/last || exit 3; hostname >>/data/starts; touch /ready; exec sleep 9999
"""


@pytest.fixture(scope="module")
def manager(swarm):
    manager = swarm[0]
    home = shell.home(manager)
    (home / "Dockerfile").write_text(DOCKERFILE)
    (home / "compose.yaml").write_text(example("trials.md", "compose.yaml"))
    (home / "backups.env").write_text(f"RESTIC_REPOSITORY={home}/backups\nRESTIC_PASSWORD=secret\n")
    shell.run(
        manager,
        "docker build -q -t db:1 - <Dockerfile; docker secret create backups backups.env\n"
        "skep cluster label skep.backup.repository=backups; skep stack deploy",
    )
    return manager


def label(manager, text):
    manager.docker("service", "update", "-d", "--label-add", text, "shop_db")


def wait_for_clean_up(manager):
    def is_clean():
        return "skep-" not in shell.run(manager, "docker ps -a; docker volume ls -q")

    wait_until(is_clean, "the removal of the trial's container and volumes", 120)


def test_trial_proves_the_backup_and_leaves_production_as_it_was(manager):
    output = shell.run(manager, example("trials.md", "trial"), timeout_s=300)

    assert "is proven: shop_db was healthy, and its query has passed" in output
    assert re.search(r"shop_rows .* ago .* ago\n", shell.run(manager, "skep volume ls"))
    assert "backups (proven)\n" in shell.run(manager, "skep volume backups shop_rows")
    assert "skep-trial" not in shell.run(manager, "skep exec shop_db cat /data/starts")
    wait_for_clean_up(manager)


def test_task_has_only_loopback_and_a_failed_query_is_an_error_of_the_status(manager):
    facts = "$(ip -o link | grep -c UP) $(cat /proc/1/oom_score_adj) $(grep -w db$ /etc/hosts)"
    label(manager, f"skep.backup.query=echo facts: {facts}; exit 4")

    output = shell.run(manager, "skep volume trial shop_rows", exit_code=1, timeout_s=300)

    assert "facts: 1 1000 127.0.0.1 db\n" in output
    assert "the query exited with code 4" in shell.run(manager, "skep status", exit_code=1)
    assert "backups (failed a restore)\n" in shell.run(manager, "skep volume backups shop_rows")
    wait_for_clean_up(manager)


def test_backup_on_which_the_service_cannot_start_fails_with_the_output_of_the_service(manager):
    label(manager, "skep.backup.stop=false")
    shell.run(manager, "skep exec shop_db rm /journal/last")

    output = shell.run(manager, example("trials.md", "trial"), exit_code=1, timeout_s=300)

    assert "shop_db does not work on the restored data: non-zero exit (3)" in output
    assert "can't open '/journal/last'" in output
    wait_for_clean_up(manager)


def test_restore_cancels_a_hung_backup(manager):
    first_id = shell.run(manager, "skep volume backups -q shop_rows").split()[0]
    label(manager, "skep.backup.before=touch /hangs; sleep 9999")
    shell.run(manager, "skep volume backup --detach shop_rows")
    shell.run(manager, "until skep exec shop_db test -e /hangs; do sleep 1; done", timeout_s=120)

    output = shell.run(
        manager, f"skep volume restore shop_rows --replace --snapshot {first_id}", timeout_s=300
    )

    assert "this cancels the backup of" in output
    assert shell.run(manager, "skep exec shop_db cat /journal/last") == "order\n"


def test_new_volume_has_neither_the_backup_nor_the_proof_of_a_removed_one(manager):
    shell.run(manager, "skep stack rm shop")
    wait_until(lambda: not manager.get("/containers/json?all=1"), "the removal of the tasks")

    output = shell.run(manager, "skep volume rm shop_rows --yes; skep stack deploy", timeout_s=300)

    (row,) = (row for row in manager.get("/cluster/volumes")["Items"] if row["Name"] == "shop_rows")
    assert "keep its snapshots" in output
    assert (row["LastBackup"], row["LastProven"]) == ("", "")
