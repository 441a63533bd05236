"""Real nodes whose files have gone back in time, or are lost."""

from __future__ import annotations

import json
import shutil

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from skep.pki.keys import new_key
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import configs, create_swarm, leader_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(500)


def test_manager_from_a_snapshot_catches_up():
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, 3)
        leader = leader_of(hosts)
        old = next(host for host in hosts if host is not leader)
        folder, snapshot = old.root / "data/swarm", old.root / "snapshot"
        old.crash()
        shutil.copytree(folder, snapshot)
        old.start()
        leader.docker("config", "create", "confirmed", "/etc/hosts")

        def has_config():
            return old.docker("config", "inspect", "confirmed", check=False).returncode == 0

        wait_until(has_config, "the follower to have the config", 60)

        old.crash()
        shutil.rmtree(folder)
        snapshot.rename(folder)
        old.start()

        wait_until(has_config, "the follower to have the config again", 60)
        members = leader.get("/cluster/status")["Members"]
        assert [member["IsStalled"] for member in members] == [False] * 3
        assert "Traceback" not in old.log.read_text()


def test_lost_files_delete_nothing_and_end_no_policy():
    with hosts_on_a_lan(1) as (host,):
        create_swarm([host], 1)
        load_busybox([host])
        data = host.root / "data"
        host.docker("config", "create", "kept", "/etc/hosts")
        host.docker("run", "--name", "precious", "-v", "rows:/rows", "busybox", "touch", "/rows/1")
        policy = host.root / "policy.json"
        key = new_key().public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        signers = {"ci": {"cosign": {"public-key": key.decode()}}}
        rules = [{"repositories": ["*"], "signers": ["ci"]}]
        policy.write_text(json.dumps({"signers": signers, "rules": rules}))
        host.skep("trust", "apply", str(policy))

        def is_refused():
            return host.docker("create", "busybox", check=False).returncode != 0

        wait_until(is_refused, "the policy to apply")

        host.stop()
        (data / "swarm/node.json").unlink()
        host.start()
        wait_until(lambda: host.info()["LocalNodeState"] == "active", "the node to return", 60)
        assert "kept" in configs(host)

        host.stop()
        (data / "swarm").rename(host.root / "away")
        host.start()
        assert "swarm is missing" in host.info()["Error"]
        assert is_refused()
        host.stop()
        (host.root / "away").rename(data / "swarm")

        (data / "engine.db").write_bytes(b"")
        trees = next(data.glob("layers/*/diff")), next(data.glob("roots/*/upper"))
        with pytest.raises(AssertionError):
            host.start()
        assert "engine.db is empty" in host.log.read_text()
        assert [path.exists() for path in trees] == [True, True]

        (data / "accept-lost-records").touch()
        host.start()
        assert host.docker("ps", "-aq").stdout == ""
        assert host.docker("volume", "ls", "-q").stdout == "rows\n"
        assert not (data / "accept-lost-records").exists()
