"""A real Kubernetes cluster of three machines, each a Skep container, on an offline host."""

from __future__ import annotations

import base64
import json
import secrets
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.debian import REPOSITORY, build, build_image
from tests.integration.node.images import ImageSpec, busybox_layer, docker_archive
from tests.support.waiting import wait_until

TOOLS = REPOSITORY / "build/kubernetes"
CHART = str(REPOSITORY / "helm/skep")
MACHINES = {f"machine{number}": f"10.232.0.1{number}" for number in range(3)}
_FIRST_ADDRESS = MACHINES["machine0"]


class KubernetesCluster:
    """An administrator's view of the cluster. The Helm release is named skep."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.shared = host.root / "shared"
        self.certificates = host.root / "certificates"

    def kubectl(self, *args: str, check: bool = True) -> str:
        """Run kubectl; return its stdout."""
        return self._run_tool("kubectl", *args, check=check)

    def helm(self, *args: str) -> str:
        """Run helm; return its stdout."""
        return self._run_tool("helm", *args, check=True)

    def get(self, resource: str) -> Any:
        """Return an object, or a list."""
        return json.loads(self.kubectl("get", resource, "-o=json"))

    def install(self, *settings: str) -> None:
        """Install or upgrade the release; return when all its pods are ready."""
        defaults = (
            "image.tag=test",
            "api.service.type=NodePort",
            f"api.addresses={{{_FIRST_ADDRESS}}}",
        )
        flags = [f"--set={setting}" for setting in (*defaults, *settings)]
        self.helm("upgrade", "--install", "--reuse-values", "skep", CHART, *flags)
        for workload in self.kubectl("get", "statefulsets,daemonsets", "-o=name").split():
            self.kubectl("rollout", "status", "--timeout=6m", workload)
        self.certificates.mkdir(exist_ok=True)
        for name, content in self.get("secret/skep-client")["data"].items():
            (self.certificates / name).write_bytes(base64.b64decode(content))

    def roll_managers(self) -> dict[str, Any]:
        """Replace all manager pods by an upgrade; return the report of `steady_writer.py`."""
        writer = (
            "ip", "netns", "exec", self.host.network.namespace(0),
            "env", f"PYTHONPATH={CHART}/files", sys.executable, "-B",
            Path(__file__).with_name("steady_writer.py"), self.address("skep"), self.certificates,
        )  # fmt: skip
        with subprocess.Popen(writer, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            self.install(f"managers.annotations.rolled=x{secrets.token_hex(4)}")
            return json.loads(process.communicate()[0])

    def address(self, service: str) -> str:
        """Return the NodePort address of a Service."""
        return f"{_FIRST_ADDRESS}:{self.get(f'service/{service}')['spec']['ports'][0]['nodePort']}"

    def docker(self, *args: str, check: bool = True) -> str:
        """Run the Docker CLI against the managers' Service; return its stdout."""
        client = ("env", f"DOCKER_CERT_PATH={self.certificates}", "docker", "--tlsverify")
        return self.host.run(*client, f"-H=tcp://{self.address('skep')}", *args, check=check)

    def run_on(self, machine: str, *command: str) -> str:
        """Run a command on a machine; return its stdout."""
        return self.host.docker("exec", machine, *command).stdout

    def _run_tool(self, name: str, *args: str, check: bool) -> str:
        settings = (f"KUBECONFIG={self.shared}/super-admin.conf", f"HOME={self.host.root}")
        return self.host.run("env", *settings, f"{TOOLS}/bin/{name}", *args, check=check)


@contextmanager
def kubernetes() -> Iterator[KubernetesCluster]:
    """Yield a cluster whose machines have the image skep:test and unbound volumes."""
    with hosts_on_a_lan(1) as (host,):
        cluster = KubernetesCluster(host)
        cluster.shared.mkdir()
        _build_images(cluster.shared)
        _start_machines(cluster)
        wait_until(
            lambda: cluster.kubectl("get", "nodes", check=False).count(" Ready ") == len(MACHINES),
            "the machines",
            300,
        )
        _add_volumes(cluster)
        yield cluster
        host.remove_containers()


def _build_images(shared: Path) -> None:
    pause = ImageSpec(["pause:test"], [busybox_layer()], {"Cmd": ["/bin/sleep", "999999"]})
    with with_busybox(new_node()) as builder:
        build_image(builder, "skep:test")
        build(builder, "machine", str(Path(__file__).with_name("machine")))
        builder.docker("load", stdin=docker_archive([pause]))
        builder.docker("save", f"-o={shared}/images.tar", "skep:test", "pause:test")
        for name in ("machine", "busybox"):
            builder.docker("save", f"-o={shared}/{name}.tar", name)


def _start_machines(cluster: KubernetesCluster) -> None:
    host = cluster.host
    host.start()
    host.docker("load", f"-i={cluster.shared}/machine.tar")
    host.docker("network", "create", "--subnet=10.232.0.0/24", "machines")
    run = (
        "run",
        "--network=machines",
        f"-v={TOOLS}:/kubernetes:ro",
        f"-v={cluster.shared}:/shared",
    )
    for phase in (("certs", "all"), ("kubeconfig", "super-admin", "--kubeconfig-dir=/shared")):
        host.docker(*run, "--rm", "--entrypoint=kubeadm", "machine", "init", "phase", *phase,
                    "--cert-dir=/shared/pki", "--kubernetes-version=1.34.0",
                    f"--apiserver-advertise-address={_FIRST_ADDRESS}")  # fmt: skip
    for name, address in MACHINES.items():
        host.docker(*run, "-d", "--privileged", "--cgroupns=private", "--tmpfs=/run:exec",
                    f"--name={name}", f"-h={name}", f"--ip={address}",
                    "machine", name[-1])  # fmt: skip


def _add_volumes(cluster: KubernetesCluster) -> None:
    for machine in MACHINES:
        node_selector = {"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}
        for number in range(3):
            path = f"/var/lib/volume{number}"
            cluster.run_on(machine, "mkdir", path)
            spec = {
                "capacity": {"storage": "5Gi"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "local",
                "local": {"path": path},
                "nodeAffinity": {
                    "required": {"nodeSelectorTerms": [{"matchExpressions": [node_selector]}]}
                },
            }
            _create(cluster, "v1", "PersistentVolume", {"name": f"{machine}-{number}"}, spec=spec)
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    _create(
        cluster, "storage.k8s.io/v1", "StorageClass", {"name": "local", "annotations": default},
        provisioner="kubernetes.io/no-provisioner", volumeBindingMode="WaitForFirstConsumer",
    )  # fmt: skip


def _create(
    cluster: KubernetesCluster, version: str, kind: str, metadata: object, **rest: object
) -> None:
    file = cluster.shared / "object.json"
    file.write_text(json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **rest}))
    cluster.kubectl("create", f"-f={file}")
