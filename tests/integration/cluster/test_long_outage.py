"""A cluster that was off until its certificates had expired."""

from __future__ import annotations

import json
import shutil
from dataclasses import dataclass

import pytest

from skep.api.types.auth.access import AccessPolicy, Grant
from tests.integration.application.machines import Machine
from tests.integration.cluster.access import (
    add_tls_ports,
    apply_policy,
    create_token,
    request_over_tls,
)
from tests.integration.cluster.autolock import parse_unlock_key, unlock
from tests.integration.cluster.homed_service import add_data, check_recovered, get_container
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.remedies import follow, wait_for_advice
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.support.faketime import FAKETIME, build_faketime_command, write_offset
from tests.support.postgres_server import run_postgres
from tests.support.vault_server import run_vault
from tests.support.vault_setup import trust_cluster
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.timeout(500),
    pytest.mark.skipif(not FAKETIME.exists(), reason="needs faketime"),
]

DAY_S = 86_400


@dataclass
class DatedMachine(Machine):
    """A machine whose clock is `days_ago` behind from its next start on."""

    days_ago: int = 365

    @property
    def daemon(self):
        write_offset(self.root / "clock", -self.days_ago * DAY_S)
        return [*build_faketime_command(self.root / "clock"), *super().daemon]


def switch_off_until_today(hosts):
    for host in hosts:
        host.power_off()
        host.days_ago = 0


def list_ids(hosts):
    return [host.info()["NodeID"] for host in hosts]


def test_locked_managers_and_a_worker_return_after_a_year():
    with hosts_on_a_lan(3, DatedMachine) as hosts:
        *managers, worker = hosts
        create_swarm(hosts, managers=2)
        add_data(hosts, worker)
        key = parse_unlock_key(hosts[0].docker("swarm", "update", "--autolock").stdout)
        node_ids = list_ids(hosts)

        switch_off_until_today(hosts)
        start_all(hosts)

        assert "certificate expired at 20" in worker.info()["Error"]
        for manager in managers:
            unlock(manager, key)
        check_recovered(hosts[0], worker)
        wait_for_managers(hosts[0], 2)
        assert list_ids(hosts) == node_ids


def test_worker_with_a_replaced_key_returns_as_the_same_node_with_a_token():
    with hosts_on_a_lan(2, DatedMachine) as hosts:
        manager, worker = hosts
        create_swarm(hosts, managers=1)
        add_data(hosts, worker)
        node_ids, files = list_ids(hosts), worker.root / "data/swarm/certificates"
        shutil.copytree(files, worker.root / "old")
        manager.docker("node", "promote", worker.hostname)
        wait_for_managers(manager, 2)
        manager.docker("node", "demote", worker.hostname)
        wait_until(lambda: not (worker.root / "data/swarm/raft.db").exists(), "the demotion", 60)

        switch_off_until_today(hosts)
        shutil.copytree(worker.root / "old", files, dirs_exist_ok=True)
        start_all(hosts)

        advice = wait_for_advice(worker, "doctor", "needs a join token")
        assert "certificate expired at 20" in advice
        assert "needs a join token" in worker.info()["Error"]
        follow(advice, worker, manager)
        check_recovered(manager, worker)
        assert list_ids(hosts) == node_ids


def test_cluster_returns_once_its_expired_root_is_renewed(tmp_path):
    with hosts_on_a_lan(3, DatedMachine) as hosts:
        for host in hosts:
            host.days_ago = 500
        create_swarm(hosts, managers=2)
        first, worker = hosts[0], hosts[2]
        write_offset(tmp_path / "clock", -500 * DAY_S)
        openssl = " ".join(build_faketime_command(tmp_path / "clock")) + " openssl"
        shell.run(
            first,
            f"cd {tmp_path}; {openssl} req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
            "-noenc -keyout ca.key -out ca.crt -subj /CN=own -days 400; "
            "docker swarm ca --rotate --quiet --ca-cert ca.crt --ca-key ca.key",
        )
        add_data(hosts, worker)
        node_ids = list_ids(hosts)
        switch_off_until_today(hosts)
        start_all(hosts)
        wait_for_advice(first, "status", "the root certificate expired at 20")
        wait_for_advice(worker, "doctor", "root certificate has expired")

        shell.run(first, f"cd {tmp_path}; " + example("recovery.md", "renew-root"))
        for host in hosts:
            host.stop()
            shutil.copy(tmp_path / "renewed.crt", host.root / "data/swarm/certificates/root.crt")
        start_all(hosts)
        rotate = "swarm", "ca", "--rotate", "--detach", f"--ca-cert={tmp_path}/renewed.crt"
        wait_until(
            lambda: (
                not first.docker(*rotate, f"--ca-key={tmp_path}/ca.key", check=False).returncode
            ),
            "a leader that signs",
            120,
        )

        check_recovered(first, worker)
        assert list_ids(hosts) == node_ids


def test_task_gets_a_new_lease_and_identity_token_after_a_year():
    with (
        hosts_on_a_lan(2, DatedMachine) as hosts,
        run_vault(hosts[0].network) as vault,
        run_postgres(hosts[0].network) as postgres,
    ):
        manager, worker = hosts
        create_swarm(hosts, managers=1)
        load_busybox(hosts)
        postgres.add_to_vault(vault, "shop", default_ttl="1h")
        manager.skep("cluster", "label", f"skep.vault.address={vault.address}")
        keys = manager.skep("identity", "keys", "--format", "pem")
        policy = 'path "database/creds/shop" { capabilities = ["read"] }'
        # Vault's clock cannot be set back, so at first it must accept last year's tokens.
        trust_cluster(vault, keys, task_policy=policy, clock_skew_leeway=400 * DAY_S)
        labels = ("mode=leased", "path=database/creds/shop", "field=username")
        flags = [f"--label=skep.vault.{label}" for label in labels]
        manager.docker("secret", "create", "--driver=vault", *flags, "user")
        flags = ["--secret=user", "--label=skep.identity.audience=vault", "--no-resolve-image"]
        flags.append(f"--constraint=node.hostname=={worker.hostname}")
        create_service(manager, "db", *flags, "busybox", "sleep", "1000")
        wait_for_tasks(manager, "db", 1)

        def read(path):
            container = get_container(worker) or "db"
            return worker.docker("exec", container, "cat", path, check=False).stdout

        old_user = read("/run/secrets/user")
        assert postgres.list_vault_users() == [old_user]

        switch_off_until_today(hosts)
        vault.write("sys/leases/revoke-prefix/auth/jwt/login", sync=True)
        wait_until(lambda: not postgres.list_vault_users(), "the lease to end", 60)
        trust_cluster(vault, keys, task_policy=policy, clock_skew_leeway=1)
        start_all(hosts)

        wait_until(lambda: read("/run/secrets/user") not in ("", old_user), "a new lease", 120)
        assert postgres.list_vault_users() == [read("/run/secrets/user")]
        login = vault.write("auth/jwt/login", role="skep-task", jwt=read("/run/identity/token"))
        assert login["auth"]["metadata"]["service"] == "db"


def test_user_needs_a_new_token_after_a_year_and_the_audit_log_stays():
    with hosts_on_a_lan(1, DatedMachine) as hosts:
        [manager] = hosts
        add_tls_ports(hosts)
        create_swarm(hosts, managers=1)
        apply_policy(manager, AccessPolicy(Grants=[Grant(User="ops", Role="admin", Scope="*")]))
        manager.skep("user", "create", "ops")
        old_token = create_token(manager, "ops")

        def create_config(name, token):
            spec, headers = {"Name": name, "Data": "YQ=="}, {"Authorization": f"Bearer {token}"}
            return request_over_tls(manager, "POST", "/configs/create", spec, headers=headers)[0]

        assert create_config("before", old_token) == 201

        switch_off_until_today(hosts)
        start_all(hosts)
        wait_for_managers(manager, 1)

        assert create_config("refused", old_token) == 401
        assert create_config("after", create_token(manager, "ops")) == 201
        records = manager.skep("audit", "--user=ops", "--since=9600h", "--format=json")
        assert [json.loads(record)["Object"] for record in records.splitlines()] == [
            "before",
            "after",
        ]
