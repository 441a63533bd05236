"""The operator's moves, backups and restores. Each is a generator, as in operations.py."""

import json
import secrets

from skep.api.errors import SkepError
from tests.integration.cluster.services import running_tasks
from tests.support.waiting import wait_until

# A restore would lose the shop's orders, so it gets its own service, with a mark in its volume.
_CREATE_ARCHIVE = """
docker secret create backups backups.env
skep cluster label skep.backup.repository=backups
docker service create -q --name archive --label skep.stateful=true --stop-signal KILL \\
    --mount src=archive,dst=/data --entrypoint sleep {registry}/shop:1 1000000
docker exec archive.1 sh -c 'head -c 50000000 /dev/urandom >/data/bulk; cd /data; md5sum bulk >sum'
"""


class DataOperator:
    """Checks that an operation which fails changes nothing, and that it works when repeated."""

    def __init__(self, shop, s3):
        self.repeats = 0
        self._shop, self._s3 = shop, s3
        self._saved_mark = ""
        self._volumes = []

    def set_up(self):
        self._shop.other_volumes.add("archive")
        (self._shop.laptop / "backups.env").write_text(self._s3.build_secret())
        self._shop.run(_CREATE_ARCHIVE.format(registry=self._shop.registry.host))
        self._saved_mark = self._write_mark()
        self._shop.run("skep volume backup archive")
        self._volumes = sorted(self._list_volumes())

    def move(self, chance):
        """Move a volume of the shop under its orders; the round then looks for every order."""
        volume = chance.choice([name for name in self._volumes if name != "archive"])
        home = self._get_home(volume)
        target = chance.choice([m for m in self._shop.machines if m.hostname != home])
        command = f"skep volume move {volume} {target.hostname}"
        operation_id = self._start(command)
        yield
        if not self._has_completed(operation_id) and self._get_home(volume) != target.hostname:
            self._repeat(command)
        assert self._get_home(volume) == target.hostname
        self._prune()
        self._shop.forget_copies()

    def back_up(self, chance):
        """Back up, with or without a stop. A later restore must find this mark."""
        stops = chance.choice(["true", "false"])
        self._shop.run(f"docker service update -d --label-add skep.backup.stop={stops} archive")
        self._saved_mark = self._write_mark()
        operation_id = self._start("skep volume backup archive")
        yield
        if not self._has_completed(operation_id):
            self._repeat("skep volume backup archive")
        self._shop.run("skep volume check --all-data")
        assert self._read_mark() == self._saved_mark

    def restore(self, chance):
        """Restore on any node. After a failure, the data is the old or the new, and whole."""
        mark, target = self._write_mark(), chance.choice(self._shop.machines)
        command = f"skep volume restore --replace --node {target.hostname} archive"
        operation_id = self._start(command)
        yield
        if not self._has_completed(operation_id):
            has_switched = "is restored on" in self._inspect(operation_id)["Message"]
            assert self._read_mark() == (self._saved_mark if has_switched else mark)
            self._repeat(command)
        assert (self._read_mark(), self._get_home("archive")) == (self._saved_mark, target.hostname)
        self._prune()

    def move_off(self, hostname):
        """Move the archive off a node that is to be drained."""
        if self._get_home("archive") == hostname:
            self._shop.run(f"skep volume move archive {self._shop.find_machine('db').hostname}")
            self._prune()

    def _start(self, command):
        return self._shop.run(f"{command} --detach").split()[-1]

    def _inspect(self, operation_id):
        return self._shop.manager.get(f"/cluster/volume-operations/{operation_id}")

    def _has_completed(self, operation_id):
        def has_ended():
            try:
                return self._inspect(operation_id)["Phase"] in ("completed", "failed")
            except SkepError:
                return False

        wait_until(has_ended, "the operation's end", 300)
        operation = self._inspect(operation_id)
        print(f"    the {operation['Kind']} has {operation['Phase']}: {operation['Message']}")
        return operation["Phase"] == "completed"

    def _repeat(self, command):
        self.repeats += 1
        self._shop.run(command)

    def _list_volumes(self):
        lines = self._shop.run("skep volume ls --json 2>/dev/null").splitlines()
        return {volume["Name"]: volume for volume in map(json.loads, lines)}

    def _get_home(self, volume):
        return self._list_volumes()[volume]["Home"]

    def _prune(self):
        """Wait until no node has a staging volume, or a copy that a prune does not delete."""

        def is_clean():
            self._shop.run("skep volume prune --yes")
            volumes = [
                v for machine in self._shop.machines for v in machine.get("/volumes")["Volumes"]
            ]
            return sorted(volume["Name"] for volume in volumes) == self._volumes

        wait_until(is_clean, "the end of the clean-up", 120)

    def _exec(self, script):
        wait_until(lambda: running_tasks(self._shop.manager, "archive"), "the archive's task", 120)
        return self._shop.run(f"docker exec archive.1 sh -ec 'cd /data; {script}'").strip()

    def _write_mark(self):
        return self._exec(f"echo {secrets.token_hex(8)} >mark; sync; cat mark")

    def _read_mark(self):
        return self._exec("md5sum -c sum >/dev/null; cat mark")
