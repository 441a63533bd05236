"""Templates of the chart, by helm and against Kubernetes' schemas: `make helm-lint`."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509

from tests.helm.fake_api_server import fake_api_server

_CHART = Path(__file__).parents[2] / "helm" / "skep"
_VERSIONS = ("1.27", "1.37")  # the oldest that the chart takes, and the newest known

pytestmark = pytest.mark.skipif(
    "SKEP_HELM_TESTS" not in os.environ or shutil.which("helm") is None, reason="make helm-lint"
)

_ALL = {
    "image": {
        "repository": "registry.example/skep",
        "pullSecrets": ["pull"],
        "digest": f"sha256:{'a' * 64}",
    },
    "backup": {"schedule": "0 3 * * *", "claimName": "backups", "keySecret": "backup-key"},
    "managers": {
        "replicas": 5,
        "antiAffinity": "preferred",
        "addressPools": ["172.30.0.0/16"],
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"operator": "Exists"}],
        "annotations": {"a": "b"},
        "podLabels": {"team": "a"},
        "priorityClassName": "high",
        "env": [{"name": "HTTPS_PROXY", "value": "http://proxy.example:3128"}],
        "storage": {"size": "1Gi", "className": "fast"},
    },
    "agents": {
        "config": {"debug": True},
        "hostPaths": ["/srv/data"],
        "extraVolumes": [{"name": "certs", "configMap": {"name": "registry"}}],
        "extraVolumeMounts": [{"name": "certs", "mountPath": "/etc/skep/certs.d/r.example"}],
        "nodeSelector": {"skep": "yes"},
        "tolerations": [{"operator": "Exists"}],
        "annotations": {"a": "b"},
        "podLabels": {"team": "a"},
        "priorityClassName": "high",
        "env": [{"name": "HTTPS_PROXY", "value": "http://proxy.example:3128"}],
    },
    "published": [{"name": "web", "port": 80, "published": 8080, "type": "LoadBalancer"}],
    "networkPolicy": {
        "apiFrom": [{"namespaceSelector": {}}],
        "metricsFrom": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}],
    },
    "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
    "api": {"names": ["swarm.example"], "service": {"annotations": {"a": "b"}}},
}


def _helm(values: dict[str, Any], *flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["helm", "template", "hive", _CHART, "--namespace", "apps", "--values", "-", *flags],
        input=json.dumps(values), text=True, capture_output=True, check=False,
    )  # fmt: skip


def _render(values: dict[str, Any], *flags: str) -> dict[tuple[str, str], dict[str, Any]]:
    """Return the objects by kind and name."""
    done = _helm(values, *flags)
    assert 0 == done.returncode, done.stderr
    found = [each for each in yaml.safe_load_all(done.stdout) if each]
    return {(each["kind"], each["metadata"]["name"]): each for each in found}


@pytest.mark.parametrize("version", _VERSIONS)
@pytest.mark.parametrize("values", [{}, _ALL, {"agents": {"enabled": False}}])
def test_objects_fit_the_schemas_of_kubernetes(values: dict[str, Any], version: str) -> None:
    import kubernetes_validate  # noqa: PLC0415 - only `make helm-lint` has it

    for (kind, name), made in _render(values).items():
        if kind == "ServiceMonitor":  # the Prometheus operator's
            continue
        try:
            kubernetes_validate.validate(made, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            pytest.fail(f"{kind} {name}: {error}")


@pytest.mark.parametrize("replicas", [1, 3, 5])
def test_all_managers_are_told_of_all(replicas: int) -> None:
    made = _render({"managers": {"replicas": replicas}})
    stateful = made["StatefulSet", "hive-skep"]["spec"]
    arguments = stateful["template"]["spec"]["containers"][0]["args"]

    domain = "hive-skep-peers.apps.svc.cluster.local:2377"
    peers = [each for each in arguments if each.startswith("--peer=")]
    assert [f"--peer=hive-skep-{number}.{domain}" for number in range(replicas)] == peers
    assert f"--advertise=$(POD_NAME).{domain}" in arguments
    assert replicas == stateful["replicas"]
    service = made["Service", "hive-skep-peers"]["spec"]
    assert ("None", True) == (service["clusterIP"], service["publishNotReadyAddresses"])


@pytest.mark.parametrize(("before", "retired"), [(5, [4, 3]), (3, []), (1, [])])
def test_managers_that_are_to_go_are_retired_first(before: int, retired: list[int]) -> None:
    import kubernetes_validate  # noqa: PLC0415 - only `make helm-lint` has it

    with fake_api_server("hive-skep", "apps", before) as server:
        looking_up = ("--is-upgrade", "--dry-run=server", "--kube-apiserver", server)
        made = _render({}, *looking_up, "--disable-openapi-validation")

    assert bool(retired) == (("Job", "hive-skep-retiring") in made)
    if retired:
        job = made["Job", "hive-skep-retiring"]
        kubernetes_validate.validate(job, _VERSIONS[0], strict=True)
        domain = "hive-skep-peers.apps.svc.cluster.local:2377"
        assert [f"hive-skep-{number}.{domain}" for number in retired] == (
            job["spec"]["template"]["spec"]["containers"][0]["args"][2:]
        )


def test_containers_outlive_the_agents_pod() -> None:
    """Their groups, and those of their monitors, are the machine's: a pod's end kills its own."""
    pod = _render({})["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]
    daemon = pod["containers"][0]

    assert "--monitor-cgroup=/skep/monitors" in daemon["args"]
    assert {"name": "groups", "mountPath": "/sys/fs/cgroup"} in daemon["volumeMounts"]


def test_options_of_managers_are_known_to_them() -> None:
    from manager.startup.options import parse  # noqa: PLC0415 - heavy, for one test

    pod = _render(_ALL)["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]
    arguments = pod["containers"][0]["args"]

    found = parse([each.replace("$(POD_NAME)", "hive-skep-0") for each in arguments])

    assert 5 == len(found.peers)
    assert found.advertise == found.peers[0]


def test_secrets_that_managers_write_are_made_without_data() -> None:
    """An upgrade of the chart then leaves the tokens alone. Agents see their own Secret only."""
    made = _render({})
    rules = made["Role", "hive-skep-managers"]["rules"]
    agents = made["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]

    for name in ("hive-skep-managers", "hive-skep-agents"):
        assert "data" not in made["Secret", name]
    kept = made["Secret", "hive-skep-managers"]["metadata"]["annotations"]
    assert {"helm.sh/resource-policy": "keep"} == kept  # the key of volumes that stay
    assert [["patch"]] == [rule["verbs"] for rule in rules]
    assert ["hive-skep-managers", "hive-skep-agents"] == rules[0]["resourceNames"]
    assert ["hive-skep-agents"] == [
        volume["secret"]["secretName"] for volume in agents["volumes"] if "secret" in volume
    ]


def test_certificates_are_by_one_authority_and_name_the_service() -> None:
    made = _render({"api": {"names": ["swarm.example"]}})
    server = made["Secret", "hive-skep-server"]["data"]
    client = made["Secret", "hive-skep-client"]["data"]

    certificate = x509.load_pem_x509_certificate(base64.b64decode(server["cert.pem"]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert server["ca.pem"] == client["ca.pem"]
    assert {"hive-skep.apps.svc", "swarm.example", "localhost"} <= set(
        names.get_values_for_type(x509.DNSName)
    )


def test_agents_mount_listed_paths_of_the_machine_at_the_same_place() -> None:
    pod = _render(_ALL)["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]
    mounts = {each["name"]: each["mountPath"] for each in pod["containers"][0]["volumeMounts"]}

    assert {"name": "host-0", "hostPath": {"path": "/srv/data"}} in pod["volumes"]
    assert (mounts["host-0"], mounts["certs"]) == ("/srv/data", "/etc/skep/certs.d/r.example")
    assert pod["containers"][0]["image"].endswith(f"@sha256:{'a' * 64}")


def test_secrets_of_cert_manager_fit_under_another_name() -> None:
    api = {"serverSecret": "mine", "clientSecret": "theirs", "secretFormat": "kubernetes"}
    made = _render({"api": api, "fullnameOverride": "swarm"})
    volumes = made["StatefulSet", "swarm"]["spec"]["template"]["spec"]["volumes"]

    (tls,) = (each["secret"] for each in volumes if each["name"] == "tls")
    assert {"key": "tls.crt", "path": "cert.pem"} in tls["items"]


@pytest.mark.parametrize(("name", "code"), [("old.example", 0), ("new.example", 1)])
def test_upgrade_refuses_a_name_that_the_certificate_lacks(name: str, code: int) -> None:
    secrets = _render({"api": {"names": ["old.example"]}})
    kept = [secrets["Secret", f"hive-skep-{side}"] for side in ("server", "client")]

    with fake_api_server("hive-skep", "apps", 3, kept) as server:
        looking_up = ("--is-upgrade", "--dry-run=server", "--kube-apiserver", server)
        done = _helm({"api": {"names": [name]}}, *looking_up, "--disable-openapi-validation")

    assert done.returncode == code, done.stderr
    assert ("certificate lacks new.example" in done.stderr) == bool(code)
    assert (kept[0]["data"]["cert.pem"] in done.stdout) == (not code)


def test_given_certificates_are_used_and_none_made() -> None:
    made = _render({"api": {"serverSecret": "mine", "clientSecret": "theirs"}})
    volumes = made["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]["volumes"]

    assert ("Secret", "hive-skep-server") not in made
    assert "mine" in [each["secret"]["secretName"] for each in volumes if "secret" in each]


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"managers": {"replicas": 2}}, "replicas"),
        ({"managers": {"replica": 3}}, "replica"),
        ({"published": [{"name": "web"}]}, "port"),
        ({"backup": {"schedule": "@daily"}}, "backup.claimName"),
        ({"api": {"serverSecret": "mine"}}, "belong together"),
    ],
)
def test_wrong_values_are_refused(values: dict[str, Any], problem: str) -> None:
    done = _helm(values)

    assert 0 != done.returncode
    assert problem in done.stderr
