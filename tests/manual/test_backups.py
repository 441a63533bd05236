"""The examples of docs/reference/backups.md, with restic and S3. The tests build on each other."""

import json

import pytest

from tests.integration.cluster.services import running_tasks
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.s3_server import ACCESS_KEY, SECRET_KEY, run_s3
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(600)]
HOSTS = 2

# Only a clean stop leaves the database's file in a consistent state.
COMMANDS = {
    "db:1": "echo open >/data/state; trap 'echo closed >/data/state; exit' TERM; sleep 9999 & wait",
    "web:1": "echo photo >/uploads/1; trap exit TERM; sleep 9999 & wait",
}


@pytest.fixture(scope="module")
def manager(swarm):
    manager = swarm[0]
    container = manager.docker("create", "busybox").stdout.strip()
    for image, command in COMMANDS.items():
        manager.docker("commit", "-c", f"CMD {command}", container, image)
    manager.docker("rm", container)
    with run_s3(manager.network) as s3:
        keys = f"AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"
        address = {"https://s3.example.com": s3.url}
        shell.run(manager, keys + example("back-up-data.md", "repository", address))
        (shell.home(manager) / "compose.yaml").write_text(
            example("back-up-data.md", "compose.yaml")
        )
        manager.s3 = s3
        shell.run(manager, example("back-up-data.md", "back-up"))
        yield manager


def restic(manager, arguments):
    """Run plain restic on the bucket's files."""
    flags = f"-q --no-cache --no-lock -r {manager.s3.buckets}/backups"
    return shell.run(manager, f"set -a; . ./backups.env; restic {flags} {arguments}")


def read_backup(manager, volume, path):
    root = path.split("/")[1]
    return restic(manager, f"dump --tag skep.source={volume} --path /{root} latest {path}")


def count_snapshots(manager, volume):
    found = restic(manager, f"snapshots --json --tag skep.source={volume} --path /receipt")
    return len(json.loads(found))


def count_backups(manager, volume):
    operations = manager.get("/cluster/volume-operations")
    results = [(o["Kind"], o.get("Volumes"), o["Phase"]) for o in operations]
    return results.count(("backup", [volume], "completed"))


def deploy(manager, labels, exit_code=0):
    home = shell.home(manager)
    (home / "on-deploy.yaml").write_text(example("backups.md", "compose.override.yaml"))
    (home / "labels.yaml").write_text(f"services:\n  db:\n    x-skep: {{{labels}}}")
    files = "-c compose.yaml -c on-deploy.yaml -c labels.yaml"
    return shell.run(manager, f"skep plan {files}; skep deploy {files}", exit_code, timeout_s=240)


def test_backup_has_the_files_of_the_stopped_database_which_then_runs_again(manager):
    assert read_backup(manager, "shop_rows", "/skep-volume/state") == "closed\n"
    assert read_backup(manager, "shop_uploads", "/skep-volume/1") == "photo\n"
    assert shell.run(manager, "skep exec shop_db cat /data/state") == "open\n"


def test_deploy_fails_with_its_backup_and_succeeds_with_a_repaired_command(manager):
    labels = 'skep.backup.stop: "false", skep.backup.load: cat, skep.backup.dump: '
    task_ids = [task["ID"] for task in running_tasks(manager, "shop_db")]

    failure = deploy(manager, labels + "'echo no access >&2; exit 3'", exit_code=1)
    assert "the backup of shop_rows has failed" in failure
    assert "no access" in failure
    assert "skep.backup.dump" not in manager.get("/services/shop_db")["Spec"]["Labels"]
    output = deploy(manager, labels + "cat /data/state")

    assert "shop_db: backing up" in output
    assert read_backup(manager, "shop_rows", "/dump") == "open\n"
    assert [task["ID"] for task in running_tasks(manager, "shop_db")] == task_ids


def test_schedule_takes_backups_and_a_prune_deletes_the_expired_ones(manager):
    def label(text):
        manager.docker("service", "update", "-d", "--label-add", text, "shop_db")

    def is_idle():
        operations = manager.get("/cluster/volume-operations")
        return {o["Phase"] for o in operations} <= {"completed", "failed"}

    before = count_backups(manager, "shop_rows")
    label("skep.backup.schedule=*/2 * * * * *")
    wait_until(lambda: count_backups(manager, "shop_rows") > before, "a scheduled backup", 180)
    label("skep.backup.schedule=off")
    label("skep.backup.keep=1")
    label("skep.backup.trial=off")  # otherwise, the last proven snapshot stays too
    wait_until(is_idle, "a running trial to release its snapshot", 180)

    output = shell.run(manager, example("back-up-data.md", "check"), timeout_s=240)

    assert "backups has no errors; the check has read all of its data" in output
    assert count_snapshots(manager, "shop_rows") == 1
    assert read_backup(manager, "shop_rows", "/dump") == "open\n"


def test_emptied_repository_is_created_again_only_after_a_reset(manager):
    manager.s3.delete_bucket()

    assert "--reset" in shell.run(manager, "skep volume backup shop_uploads", exit_code=1)
    before = count_backups(manager, "shop_uploads")
    assert "shop_uploads has no backup now" in shell.run(manager, example("backups.md", "reset"))

    wait_until(lambda: count_backups(manager, "shop_uploads") > before, "the due backup", 180)
    assert read_backup(manager, "shop_uploads", "/skep-volume/1") == "photo\n"
