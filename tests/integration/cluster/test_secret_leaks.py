"""Plant values, use every feature of secrets, and search all nodes for the values."""

from __future__ import annotations

import json
import secrets
from contextlib import ExitStack
from pathlib import Path

import pytest

from skep.api.plugins.discovery import PluginDirectories
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.secret_leaks import (
    METRICS,
    PLANTED,
    Investigation,
)
from tests.integration.cluster.services import running_tasks, wait_for_tasks, wait_until_empty
from tests.integration.cluster.swarm import create_swarm, output_or_error, wait_for_managers
from tests.integration.node.images import busybox_layer
from tests.support.postgres_server import run_postgres
from tests.support.programs import require_program
from tests.support.secret_plugin import run_plugin
from tests.support.signing import OFFLINE
from tests.support.vault_server import run_vault
from tests.support.vault_setup import trust_cluster
from tests.support.waiting import wait_until

DRIVER = f"skep-test-{secrets.token_hex(4)}"
POLICY = """
signers: {release: {cosign: {public-key-file: cosign.pub}}}
rules: [{repositories: ["*"], signers: [release]}]
"""
STACK = """
x-common: &common
  image: IMAGE
  secrets: [plain, template, generated, synced, leased, plugin, sealed]
  healthcheck: {test: 'echo "$$PLAIN $$LEASED $$LINE $$FIELD $$password"', interval: 2s}
services:
  restarted:
    <<: *common
    env_file: [{secret: lines}, {secret: fields}, {secret: lease}]
    deploy:
      mode: global
      update_config: {parallelism: 0, monitor: 1ms}
      labels:
        skep.secrets.env.PLAIN: plain
        skep.secrets.env.GENERATED: generated
        skep.secrets.env.SYNCED: synced
        skep.secrets.env.LEASED: leased
        skep.secrets.env.PLUGIN: plugin
  reloaded:
    <<: *common
    deploy:
      mode: global
      update_config: {parallelism: 0, monitor: 1ms}
      labels: {skep.secrets.change-mode: signal, skep.identity.audience: cloud}
secrets:
  plain: {file: plain, labels: {skep.expires: 1h}}
  template: {file: template, template_driver: golang}
  generated: {driver: generate}
  synced: {driver: vault, driver_opts: {path: secret/data/shop/db, field: password, interval: 1s}}
  leased: {driver: vault, driver_opts: {mode: leased, path: database/creds/shop, field: password}}
  plugin: {driver: DRIVER}
  sealed: {sealed: value.sealed}
  lines: {command: cat lines}
  fields: {driver: vault, driver_opts: {path: secret/data/shop/env, interval: 1s}}
  lease: {driver: vault, driver_opts: {mode: leased, path: database/creds/shop}}
"""


@pytest.fixture
def servers(tmp_path):
    """Provide two locked managers and a worker, with debug logs, and their outside servers."""
    with ExitStack() as stack:
        hosts = stack.enter_context(hosts_on_a_lan(3))
        vault = stack.enter_context(run_vault(hosts[0].network))
        postgres = stack.enter_context(run_postgres(hosts[0].network))
        socket = PluginDirectories().sockets / f"{DRIVER}.sock"
        stack.enter_context(run_plugin(socket, tmp_path / "journal"))
        vault.mount("secret", "kv-v2")
        vault.mount("transit")
        vault.write("transit/keys/unlock")
        postgres.add_to_vault(vault, "shop", default_ttl="1h")
        token = vault.create_token('path "transit/*" { capabilities = ["update"] }')
        (tmp_path / "token").write_text(token)
        transit = {"address": vault.address, "key": "unlock", "token-file": f"{tmp_path}/token"}
        registry_host = f"{vault.ip}:5000"
        config = {"auto-unlock": {"vault": transit}, "insecure-registries": [registry_host]}
        for host in hosts:
            host.flags = (*host.flags, "--debug", f"--metrics-addr={METRICS}")
            (host.root / "daemon.json").write_text(json.dumps(config))
        create_swarm(hosts, managers=2, heartbeat="20s")
        registry = stack.enter_context(run_lan_registry(hosts))
        for host in hosts:  # the registry has replaced the file
            (host.root / "daemon.json").write_text(json.dumps(config))
        hosts[0].skep("cluster", "label", f"skep.vault.address={vault.address}")
        trust_cluster(vault, hosts[0].skep("identity", "keys", "--format", "pem"))
        yield hosts, vault, registry


@pytest.mark.timeout(600)
def test_no_value_reaches_a_disk_log_event_answer_or_error(servers):
    hosts, vault, registry = servers
    case, manager = Investigation(hosts), hosts[0]

    def wait_for_value(target, value):
        def has_value(host, service):
            container = host.docker("ps", "-qf", f"name=shop_{service}").stdout.strip()
            return (
                output_or_error(host, "exec", container, "cat", f"/run/secrets/{target}") == value
            )

        for service in ("restarted", "reloaded"):
            wait_until(lambda s=service: all(has_value(host, s) for host in hosts), target, 90)
            wait_for_tasks(manager, f"shop_{service}", 3)

    def has_variables(host):
        container = host.docker("ps", "-qf", "name=shop_restarted").stdout.strip()
        script = 'test "$password" = "$LEASED" && printf %s "$LINE $FIELD"'
        output = output_or_error(host, "exec", container, "sh", "-c", script)
        return output == f"{PLANTED}-line {PLANTED}-field-2"

    # Locked managers, and a signed image.
    manager.docker("swarm", "update", "--autolock")
    for host in hosts[:2]:
        case.values.add(host.docker("swarm", "unlock-key", "-q").stdout.strip()[9:])
    sleep = {"Cmd": ["sleep", "3600"], "StopSignal": "KILL"}
    registry.local.push("shop/web", "1", [busybox_layer()], config=sleep)
    image = f"{registry.host}/shop/web:1"
    case.write("trust.yaml", POLICY)
    case.run(
        f"export COSIGN_PASSWORD= HOME=$PWD PATH={require_program('cosign').parent}:$PATH\n"
        f"cosign generate-key-pair; cosign sign {' '.join(OFFLINE)} --key cosign.key {image}\n"
        "skep trust apply trust.yaml"
    )

    # Every source of a value, as a file, in a template and as a variable.
    vault.write("secret/data/shop/db", data={"password": f"{PLANTED}-vault-1", "other": PLANTED})
    vault.write("secret/data/shop/env", data={"FIELD": f"{PLANTED}-field-1"})
    case.write("lines", f"LINE={PLANTED}-line")
    case.write("plain", f"{PLANTED}-1")
    case.write("template", PLANTED + ' {{secret "leased"}} {{secret "generated"}}')
    case.write("shop.yml", STACK.replace("IMAGE", image).replace("DRIVER", DRIVER))
    case.write("unsealed", f"{PLANTED}-sealed")
    case.run("skep secret seal -c shop.yml --stack shop sealed unsealed; cat value.sealed")
    case.run("skep stack deploy --dry-run -c shop.yml shop || true")
    case.run("skep stack deploy -c shop.yml shop")
    case.learn_values()

    # Every way to a new version.
    case.write("plain", f"{PLANTED}-2")
    case.run("skep secret rotate --dry-run shop_plain plain; skep secret rotate shop_plain plain")
    case.run("skep secret rollback shop_plain")
    case.run("skep secret rotate-key; skep secret reseal -c shop.yml --stack shop")
    wait_for_value("sealed", f"{PLANTED}-sealed")
    case.run("skep secret rotate -d shop_generated; skep secret rotate shop_leased")
    vault.write("secret/data/shop/db", data={"password": f"{PLANTED}-vault-2"})
    wait_for_value("synced", f"{PLANTED}-vault-2")
    vault.write("secret/data/shop/env", data={"FIELD": f"{PLANTED}-field-2"})
    wait_until(lambda: all(map(has_variables, hosts)), "the new variables", 90)
    wait_for_tasks(manager, "shop_restarted", 3)
    case.learn_values()

    # Errors that involve a value.
    case.write("binary", f"{PLANTED}\0")
    case.write("broken", f"{{{{ {PLANTED} }}}}")
    case.run("skep secret rotate shop_plain binary", exit_code=1)
    case.run("skep secret rotate shop_lines plain", exit_code=1)
    case.run("skep secret rotate shop_synced plain", exit_code=1)
    case.run("skep secret rotate shop_template broken", exit_code=1)
    case.run("docker secret create shop_plain plain", exit_code=1)
    case.run("cp unsealed value.sealed; skep stack deploy -c shop.yml shop", exit_code=1)
    case.write("incomplete", f'{{{{secret "{PLANTED}"}}}}')  # only a node can find this error
    case.run(
        "docker secret create --template-driver golang incomplete incomplete\n"
        "docker service create -d --name rejected --restart-condition none "
        f"--secret incomplete {image}"
    )
    ps = ("service", "ps", "--no-trunc", "rejected")
    wait_until(lambda: "not found" in output_or_error(manager, *ps), "the task's rejection", 60)
    case.run("docker service update -d --label-add skep.http.host=a.test "
             "--label-add skep.http.certificate=shop_plain shop_reloaded", exit_code=1)  # fmt: skip
    vault.write("secret/data/shop/db", data={"renamed": PLANTED})
    ps = ("service", "ps", "--no-trunc", "shop_restarted")
    wait_until(lambda: "is not synced" in output_or_error(manager, *ps), "the sync to fail", 60)

    # Copies of containers and of the cluster's state, and a crash of every daemon.
    for host in hosts:
        container = host.docker("ps", "-qf", "name=shop_restarted").stdout.strip()
        host.docker("commit", container, "copy")
        host.docker("export", "-o", str(host.root / "export.tar"), container)
    case.collect_answers()
    task_ids = {task["ID"] for task in running_tasks(manager, "shop_restarted")}
    for host in hosts[:2]:
        unlock_file = host.root / "data/swarm/unlock.json"
        wait_until(unlock_file.exists, "the stored unlock key", 60)
    for host in hosts:
        host.crash()
        host.start()
    wait_for_managers(manager, 2)
    assert {task["ID"] for task in wait_for_tasks(manager, "shop_restarted", 3)} == task_ids
    case.collect_answers()

    assert case.find_leaks() == []
    in_memory = case.find_leaks(with_tmpfs=True)
    assert all(any(Path(p).is_relative_to(host.root) for p in in_memory) for host in hosts)

    case.run("docker stack rm shop; docker service rm rejected")
    wait_until_empty(hosts)
    wait_until(lambda: case.find_leaks(with_tmpfs=True) == [], "the nodes to forget", 60)
