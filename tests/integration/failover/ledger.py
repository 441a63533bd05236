"""A group with writers on all nodes, and the checks that it keeps their rows."""

import shutil
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.chaos.machines import FaultyMachine
from tests.integration.application.machines import Machine
from tests.integration.failover.group import PASSWORD, SLOTS, TIMEOUT_S, prepare_group
from tests.support.waiting import wait_until


class DiskMachine(FaultyMachine):
    """A machine whose disk and power can fail. Its clock is true, so it needs no faketime."""

    daemon = Machine.daemon


class Acknowledgement(NamedTuple):
    """A committed row: the writer's node, the host name that it used, and monotonic times."""

    key: str
    node: str
    host: str
    timeline: int
    start_s: float
    end_s: float


class Ledger:
    """Reads the writers' journal, which is on no machine's disk."""

    def __init__(self, group, journal):
        self.group, self._journal = group, journal
        self._acks, self._rest = [], ""

    def list_acks(self, since_s=0.0):
        """Return the acknowledgements of statements that began after a time."""
        *lines, self._rest = (self._rest + self._journal.read()).split("\n")
        for key, node, host, timeline, *times in map(str.split, lines):
            self._acks.append(Acknowledgement(key, node, host, int(timeline), *map(float, times)))
        first = len(self._acks)
        while first and self._acks[first - 1].end_s > since_s - TIMEOUT_S:
            first -= 1
        return [ack for ack in self._acks[first:] if ack.start_s > since_s]

    def wait_for_writes(self, slots=SLOTS, *, after_timeline=0, since_s=None):
        """Wait until these members' nodes write by the service's name; return the slowest write."""
        since_s, first = since_s or time.monotonic(), {}
        nodes = {self.group.homes[slot].hostname for slot in slots}

        def have_written():
            for ack in self.list_acks(since_s):
                if ack.host == "db" and ack.timeline > after_timeline and ack.node in nodes:
                    first.setdefault(ack.node, ack)
            return first.keys() == nodes

        wait_until(have_written, f"writes from {sorted(nodes)}", TIMEOUT_S)
        return max(first.values(), key=lambda ack: ack.end_s)

    def settle(self):
        """Wait for a whole group and all writers; return the slots, the primary's first."""
        self.group.wait_until_whole()
        self.wait_for_writes()
        slots, since_s = self.group.wait_until_whole(), time.monotonic()
        local = self.group.homes[slots[0]].hostname, f"db-{slots[0]}"
        wait_until(
            lambda: any((ack.node, ack.host) == local for ack in self.list_acks(since_s)),
            "a session on the primary's own node",
            TIMEOUT_S,
        )
        return slots

    def list_missing(self, primary):
        """Return the acknowledgements whose row the primary lacks."""
        acks = self.list_acks()
        keys = set(self.group.query(primary, "TABLE entries"))
        return [ack for ack in acks if ack.key not in keys]

    def check_members_equal(self):
        """Stop the writers, and wait until all members have the same rows."""
        self.group.run("docker service rm ledger_writer")
        digest = "SELECT count(*), md5(string_agg(key, '' ORDER BY key)) FROM entries"
        wait_until(
            lambda: len({self.group.query(slot, digest)[0] for slot in SLOTS}) == 1,
            "three equal members",
            TIMEOUT_S,
        )
        assert self.list_missing(1) == []


@contextmanager
def run_ledger(*, is_synchronous=True, wal_segment_mb=16):
    """Yield the ledger. Without synchrony, the writers' sessions do not wait for a standby."""
    with tempfile.TemporaryDirectory(prefix="acks-") as folder, prepare_group(DiskMachine) as group:
        shutil.copy(Path(__file__).with_name("writer.py"), folder)
        Path(folder, "journal").touch()
        (group.laptop / "init.sql").write_text("CREATE TABLE entries (key text PRIMARY KEY);")
        group.service["volumes"].append("./init.sql:/docker-entrypoint-initdb.d/init.sql:ro")
        group.service["environment"]["POSTGRES_INITDB_ARGS"] = f"--wal-segsize={wal_segment_mb}"
        group.stack["services"]["writer"] = {
            "build": group.service["build"],
            "entrypoint": ["/usr/bin/python3", "/acks/writer.py"],
            "environment": {
                "NODE": "{{.Node.Hostname}}",
                "PGPASSWORD": PASSWORD,
                "PGOPTIONS": "" if is_synchronous else "-c synchronous_commit=local",
                "PYTHONPATH": "/opt/skep-member/lib",
            },
            "volumes": [f"{folder}:/acks"],
            "stop_signal": "SIGKILL",
            "depends_on": {"db": {"condition": "service_healthy"}},
            "deploy": {"mode": "global", "labels": {"skep.database": "none"}},
        }
        group.deploy()
        with Path(folder, "journal").open() as journal:
            yield Ledger(group, journal)
