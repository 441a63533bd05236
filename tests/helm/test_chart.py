"""Render the chart with helm, and validate it against Kubernetes' schemas: `make helm-lint`."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509

from tests.helm.fake_api_server import fake_api_server
from tests.support.monitoring_files import ALERTS, DASHBOARD

_CHART = Path(__file__).parents[2] / "helm" / "skep"
_VERSIONS = ("1.27", "1.37")  # the oldest that the chart supports, and the newest known

pytestmark = pytest.mark.skipif(
    "SKEP_HELM_TESTS" not in os.environ or shutil.which("helm") is None, reason="make helm-lint"
)

_ALL_VALUES = {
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
        "extraVolumes": [{"name": "certs", "configMap": {"name": "registry"}}],
        "extraVolumeMounts": [{"name": "certs", "mountPath": "/etc/skep/certs.d/r.example"}],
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
    "prometheusRule": {"enabled": True, "labels": {"release": "prometheus"}},
    "grafanaDashboard": {"enabled": True, "annotations": {"grafana_folder": "Skep"}},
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
    result = _helm(values, *flags)
    assert result.returncode == 0, result.stderr
    manifests = [manifest for manifest in yaml.safe_load_all(result.stdout) if manifest]
    return {(manifest["kind"], manifest["metadata"]["name"]): manifest for manifest in manifests}


@pytest.mark.parametrize("version", _VERSIONS)
@pytest.mark.parametrize("values", [{}, _ALL_VALUES, {"agents": {"enabled": False}}])
def test_objects_match_the_kubernetes_schemas(values: dict[str, Any], version: str) -> None:
    import kubernetes_validate  # noqa: PLC0415 - only `make helm-lint` has it

    for (kind, name), manifest in _render(values).items():
        if kind in ("ServiceMonitor", "PrometheusRule"):  # the Prometheus operator's
            continue
        try:
            kubernetes_validate.validate(manifest, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            pytest.fail(f"{kind} {name}: {error}")


@pytest.mark.parametrize("value", ["prometheusRule", "grafanaDashboard"])
def test_monitoring_is_off_by_default_and_needs_the_service_monitor(value: str) -> None:
    scraped, enabled = {"serviceMonitor": {"enabled": True}}, {value: {"enabled": True}}
    before, after = _render(scraped), _render(scraped | enabled)

    assert len(after) == len(before) + 1
    assert "honorLabels" not in before["ServiceMonitor", "hive-skep"]["spec"]["endpoints"][0]
    assert after["ServiceMonitor", "hive-skep"]["spec"]["endpoints"][0]["honorLabels"]
    assert "set serviceMonitor.enabled=true" in _helm(enabled).stderr


def test_rules_and_dashboard_select_only_their_release() -> None:
    objects = _render(_ALL_VALUES)
    [group] = objects["PrometheusRule", "hive-skep"]["spec"]["groups"]
    config_map = objects["ConfigMap", "hive-skep-grafana"]
    [dashboard] = map(json.loads, config_map["data"].values())
    targets = [target for panel in dashboard["panels"] for target in panel.get("targets", ())]

    assert ("Service", "hive-skep-peers") in objects
    assert config_map["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert len(dashboard["panels"]) == len(DASHBOARD["panels"])
    assert [rule["annotations"] for rule in group["rules"] if "alert" in rule] == [
        rule["annotations"] for rule in ALERTS.values()
    ]
    for query in (item["expr"] for item in (*group["rules"], *targets)):
        metrics = re.findall(r"skep_[\w:]+|\bup\b", query)
        assert query.count('{job="hive-skep-peers", namespace="apps"') == len(metrics) > 0


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
def test_promtool_accepts_the_rendered_rules(tmp_path: Path) -> None:
    rules = tmp_path / "rules.yaml"
    rules.write_text(yaml.safe_dump(_render(_ALL_VALUES)["PrometheusRule", "hive-skep"]["spec"]))

    subprocess.run(["promtool", "check", "rules", rules], check=True)


@pytest.mark.parametrize("replicas", [1, 3, 5])
def test_every_manager_gets_all_peers(replicas: int) -> None:
    objects = _render({"managers": {"replicas": replicas}})
    stateful = objects["StatefulSet", "hive-skep"]["spec"]
    arguments = stateful["template"]["spec"]["containers"][0]["args"]

    domain = "hive-skep-peers.apps.svc.cluster.local:2377"
    peers = [argument for argument in arguments if argument.startswith("--peer=")]
    assert [f"--peer=hive-skep-{number}.{domain}" for number in range(replicas)] == peers
    assert f"--advertise=$(POD_NAME).{domain}" in arguments
    assert replicas == stateful["replicas"]
    service = objects["Service", "hive-skep-peers"]["spec"]
    assert (service["clusterIP"], service["publishNotReadyAddresses"]) == ("None", True)


@pytest.mark.parametrize(("before", "retired"), [(5, [4, 3]), (3, []), (1, [])])
def test_scale_down_retires_the_surplus_managers_first(before: int, retired: list[int]) -> None:
    import kubernetes_validate  # noqa: PLC0415 - only `make helm-lint` has it

    with fake_api_server("hive-skep", "apps", before) as server:
        lookup_flags = ("--is-upgrade", "--dry-run=server", "--kube-apiserver", server)
        objects = _render({}, *lookup_flags, "--disable-openapi-validation")

    assert bool(retired) == (("Job", "hive-skep-retiring") in objects)
    if retired:
        job = objects["Job", "hive-skep-retiring"]
        kubernetes_validate.validate(job, _VERSIONS[0], strict=True)
        domain = "hive-skep-peers.apps.svc.cluster.local:2377"
        assert [f"hive-skep-{number}.{domain}" for number in retired] == (
            job["spec"]["template"]["spec"]["containers"][0]["args"][2:]
        )


def test_managers_use_the_registries_of_the_agents() -> None:
    registries = {"insecure-registries": ["r.example:5000"]}
    objects = _render({"agents": {"config": {"debug": True, **registries}}})

    manager = objects["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]["containers"][0]
    settings = objects["ConfigMap", "hive-skep-managers"]["data"]
    assert "--registry-config=/etc/skep/settings/registries.json" in manager["args"]
    assert json.loads(settings["registries.json"]) == registries


@pytest.mark.parametrize("values", [{}, {"api": {"dashboard": True}}])
def test_managers_serve_the_dashboard_only_on_request(values: dict[str, Any]) -> None:
    pod = _render(values)["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]

    assert ("--dashboard" in pod["containers"][0]["args"]) == bool(values)


def test_containers_outlive_the_agents_pod() -> None:
    """Containers and monitors use the host's cgroups, because a pod's cgroup is killed with it."""
    pod = _render({})["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]
    daemon = pod["containers"][0]

    assert "--monitor-cgroup=/skep/monitors" in daemon["args"]
    assert {"name": "groups", "mountPath": "/sys/fs/cgroup"} in daemon["volumeMounts"]


def test_manager_accepts_the_charts_flags() -> None:
    from manager.startup.options import parse_options  # noqa: PLC0415 - heavy, for one test

    pod = _render(_ALL_VALUES)["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]
    arguments = pod["containers"][0]["args"]

    options = parse_options(
        [argument.replace("$(POD_NAME)", "hive-skep-0") for argument in arguments]
    )

    assert len(options.peers) == 5
    assert options.advertise == options.peers[0]


def test_token_secrets_are_rendered_without_data() -> None:
    """An upgrade of the chart then leaves the tokens alone. Agents see their own Secret only."""
    objects = _render({})
    rules = objects["Role", "hive-skep-managers"]["rules"]
    agents = objects["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]

    for name in ("hive-skep-managers", "hive-skep-agents"):
        assert "data" not in objects["Secret", name]
    annotations = objects["Secret", "hive-skep-managers"]["metadata"]["annotations"]
    assert annotations == {"helm.sh/resource-policy": "keep"}  # it unlocks the retained volumes
    assert [rule["verbs"] for rule in rules] == [["patch"]]
    assert rules[0]["resourceNames"] == ["hive-skep-managers", "hive-skep-agents"]
    assert [
        volume["secret"]["secretName"] for volume in agents["volumes"] if "secret" in volume
    ] == ["hive-skep-agents"]


def test_certificates_share_one_ca_and_name_the_service() -> None:
    objects = _render({"api": {"names": ["swarm.example"]}})
    server = objects["Secret", "hive-skep-server"]["data"]
    client = objects["Secret", "hive-skep-client"]["data"]

    certificate = x509.load_pem_x509_certificate(base64.b64decode(server["cert.pem"]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert server["ca.pem"] == client["ca.pem"]
    assert {"hive-skep.apps.svc", "swarm.example", "localhost"} <= set(
        names.get_values_for_type(x509.DNSName)
    )


def test_agents_mount_host_paths_at_the_same_path() -> None:
    pod = _render(_ALL_VALUES)["DaemonSet", "hive-skep-agents"]["spec"]["template"]["spec"]
    mounts = {mount["name"]: mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]}

    assert {"name": "host-0", "hostPath": {"path": "/srv/data"}} in pod["volumes"]
    assert (mounts["host-0"], mounts["certs"]) == ("/srv/data", "/etc/skep/certs.d/r.example")
    assert pod["containers"][0]["image"].endswith(f"@sha256:{'a' * 64}")


def test_cert_manager_secrets_work_with_fullname_override() -> None:
    api = {"serverSecret": "mine", "clientSecret": "theirs", "secretFormat": "kubernetes"}
    objects = _render({"api": api, "fullnameOverride": "swarm"})
    volumes = objects["StatefulSet", "swarm"]["spec"]["template"]["spec"]["volumes"]

    (tls,) = (volume["secret"] for volume in volumes if volume["name"] == "tls")
    assert {"key": "tls.crt", "path": "cert.pem"} in tls["items"]


@pytest.mark.parametrize(("name", "code"), [("old.example", 0), ("new.example", 1)])
def test_upgrade_refuses_a_name_that_the_certificate_lacks(name: str, code: int) -> None:
    secrets = _render({"api": {"names": ["old.example"]}})
    existing = [secrets["Secret", f"hive-skep-{side}"] for side in ("server", "client")]

    with fake_api_server("hive-skep", "apps", 3, existing) as server:
        lookup_flags = ("--is-upgrade", "--dry-run=server", "--kube-apiserver", server)
        result = _helm({"api": {"names": [name]}}, *lookup_flags, "--disable-openapi-validation")

    assert result.returncode == code, result.stderr
    assert ("certificate lacks new.example" in result.stderr) == bool(code)
    assert (existing[0]["data"]["cert.pem"] in result.stdout) == (not code)


def test_provided_certificates_are_used_and_none_are_generated() -> None:
    objects = _render({"api": {"serverSecret": "mine", "clientSecret": "theirs"}})
    volumes = objects["StatefulSet", "hive-skep"]["spec"]["template"]["spec"]["volumes"]

    assert ("Secret", "hive-skep-server") not in objects
    assert "mine" in [volume["secret"]["secretName"] for volume in volumes if "secret" in volume]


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
    result = _helm(values)

    assert result.returncode != 0
    assert problem in result.stderr
