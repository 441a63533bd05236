"""Automatic unlocking as in swarm.md, on three managers. The tests build on each other."""

from __future__ import annotations

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from skep.pki.keyring import kek_digest
from skep.pki.tokens import parse_unlock_key
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.swarm import create_swarm, wait_for_managers
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.vault_server import run_vault
from tests.support.waiting import wait_until

pytestmark = needs_hosts


@pytest.fixture(scope="module")
def hosts():
    with hosts_on_a_lan(3) as hosts:
        yield hosts


@pytest.fixture(scope="module")
def vault(hosts):
    """Provide a Vault that unlocks the three managers of a locked swarm."""
    with run_vault(hosts[0].network, has_tls=True) as vault:
        setup = f"{vault.shell_setup}MANAGERS_SUBNET=10.231.0.0/24\n"
        shell.run(hosts[0], setup + example("swarm.md", "unlock-vault"))
        etc = shell.home(hosts[0])
        shutil.copy(vault.ca, etc / "vault-ca.pem")
        setting = example("swarm.md", "unlock-transit").replace("/etc/skep", str(etc))
        for host in hosts:
            configure(host, setting.replace("https://vault.example.com:8200", vault.address))
        create_swarm(hosts, managers=3, heartbeat="5s")
        hosts[0].docker("swarm", "update", "--autolock")
        wait_until_stored(hosts)
        yield vault


def configure(host, setting):
    (host.root / "daemon.json").write_text(f"{{{setting}}}")


def get_key(host):
    return host.docker("swarm", "unlock-key", "-q").stdout.strip()


def read_digests(host):
    path = host.root / "data/swarm/unlock.json"
    return list(json.loads(path.read_text())["ciphertexts"]) if path.exists() else []


def wait_until_stored(hosts):
    digests = [kek_digest(parse_unlock_key(key)) for key in map(get_key, hosts)]
    assert len(set(digests)) == 1

    def is_stored(host):
        keys = json.loads((host.root / "data/swarm/keys.json").read_text())
        return read_digests(host) == [keys["kek_digest"]] == digests[:1]

    wait_until(lambda: all(map(is_stored, hosts)), "the stored unlock key", 90)


def restart(hosts):
    for host in hosts:
        host.crash()
    start_all(hosts)


def wait_for_state(hosts, state, error=""):
    def wait(host):
        def has_state():
            swarm = host.info()
            return swarm["LocalNodeState"] == state and error in swarm["Error"]

        wait_until(has_state, f"{host.hostname} to be {state}", 90)

    with ThreadPoolExecutor() as pool:
        list(pool.map(wait, hosts))


def test_all_managers_unlock_after_a_power_cut_and_a_rotation_of_both_keys(hosts, vault):
    hosts[0].docker("secret", "create", "s", "-", stdin=b"value")
    vault.write("transit/keys/skep-unlock/rotate")
    hosts[1].docker("swarm", "unlock-key", "--rotate")
    wait_until_stored(hosts)
    vault.write("transit/keys/skep-unlock/config", min_decryption_version=2)

    restart(hosts)

    wait_for_state(hosts, "active")
    wait_for_managers(hosts[0], 3)
    assert hosts[2].docker("secret", "ls", "--format", "{{.Name}}").stdout == "s\n"
    key = get_key(hosts[0]).removeprefix("SWMKEY-1-").encode()
    files = [hosts[0].log, *filter(Path.is_file, (hosts[0].root / "data").rglob("*"))]
    assert [path for path in files if key in path.read_bytes()] == []


def test_sealed_vault_is_reported_and_the_manual_key_still_works(hosts, vault):
    key = get_key(hosts[0])
    vault.seal()
    restart(hosts[1:])
    wait_for_state(hosts[1:], "locked", "automatic unlocking failed: Vault is sealed")
    assert "Vault is sealed" in hosts[2].skep("doctor", check=False)

    hosts[1].docker("swarm", "unlock", stdin=key.encode())

    wait_for_state(hosts[1:2], "active")
    warning = "host1: it may not unlock itself after a restart: Vault is sealed"
    wait_until(lambda: warning in hosts[0].skep("doctor", check=False), "the warning", 60)

    vault.unseal()

    wait_for_state(hosts, "active")
    wait_until(lambda: "unlock" not in hosts[0].skep("doctor", check=False), "no warning", 90)


@pytest.mark.skipif(not shutil.which("systemd-creds"), reason="needs systemd-creds")
def test_command_takes_over_after_one_manual_unlock(hosts, vault, monkeypatch):
    host, key = hosts[2], get_key(hosts[0])
    # Test machines have no TPM, so systemd uses a key in a file.
    monkeypatch.setenv("SYSTEMD_CREDENTIAL_SECRET", str(host.root / "credential.secret"))
    configure(host, example("swarm.md", "unlock-command").replace("=tpm2", "=host"))
    restart([host])
    wait_for_state([host], "locked", "systemd-creds ended with 1")
    stored = host.root / "data/swarm/unlock.json"
    by_vault = stored.read_bytes()
    host.docker("swarm", "unlock", stdin=key.encode())
    wait_until(lambda: stored.read_bytes() != by_vault, "the stored unlock key", 60)

    restart([host])

    wait_for_state([host], "active")


def test_stored_key_is_deleted_by_a_demotion_and_with_autolock(hosts, vault):
    wait_for_managers(hosts[0], 3)

    hosts[0].docker("node", "demote", hosts[2].hostname)
    wait_until(lambda: not read_digests(hosts[2]), "the demotion", 60)
    wait_for_managers(hosts[0], 2)
    hosts[0].docker("swarm", "update", "--autolock=false")

    wait_until(lambda: not any(map(read_digests, hosts)), "the deletion", 60)
