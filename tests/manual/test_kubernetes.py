"""The examples of docs/reference/kubernetes.md that need no Kubernetes."""

from __future__ import annotations

import json
import shutil
from typing import Any

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.certificates import make_certificates
from tests.support.waiting import wait_until

pytestmark = needs_hosts

_CURL = "curl -sf --cacert ca.pem --cert client.pem --key client-key.pem https://127.0.0.1:2376"
_SHARE = """
export DOCKER_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=.
cp client.pem cert.pem; cp client-key.pem key.pem
skep access apply access.yaml
skep auth whoami
skep audit --format '{{.User}} {{.Operation}}'
"""


def test_three_managers_run_without_an_engine(tmp_path) -> None:
    certificates = make_certificates(tmp_path)
    with hosts_on_a_lan(3) as hosts:
        token = tmp_path / "token"
        processes = []
        for host in hosts:
            shutil.copytree(certificates, shell.home(host), dirs_exist_ok=True)
            replacements = {
                "--advertise 192.0.2.1": f"--advertise {host.address}",
                **{f"192.0.2.{host.number + 1}:": f"{host.address}:" for host in hosts},
                "/var/lib/skep": str(host.root),
                "/etc/skep/manager-token": str(token),
            }
            command = example("kubernetes.md", "manager", replacements)
            processes.append(shell.start(host, f"exec >log 2>&1; {command}"))

        def get_json(path: str, number: int = 0) -> Any:
            return json.loads(shell.run(hosts[number], f"{_CURL}{path} || echo []"))

        def lists_three_managers(number: int) -> bool:
            nodes = get_json("/nodes", number)
            return [bool(node.get("ManagerStatus")) for node in nodes] == [True] * 3

        wait_until(lambda: bool(get_json("/swarm")), "the first manager", 60)
        token.write_text(get_json("/swarm")["JoinTokens"]["Manager"] + "\n")

        # A manager is listed by the others before it opens its own port.
        wait_until(lambda: all(map(lists_three_managers, range(3))), "three managers", 60)

        policy = example("kubernetes.md", "policy", {"skep-client": "client"})
        (shell.home(hosts[1]) / "access.yaml").write_text(policy)
        output = shell.run(hosts[1], _SHARE)
        assert "cert:client AccessPolicyApply" in output
        assert "all, as an administrator" in output
    for process in processes:
        process.communicate()
