"""A promotion between two contexts, whose tag has moved in the registry."""

import json

import pytest

from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.node.images import busybox_layer
from tests.integration.node.registry import BINARY
from tests.manual import shell

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
ENVIRONMENTS = {"production": {"stack": "shop"}, "staging": {"context": "staging"}}


def test_only_images_of_a_registry_pass_between_clusters(start_hosts):
    hosts = start_hosts(2)
    production, staging = hosts
    for host in hosts:
        host.docker("swarm", "init", "--advertise-addr", host.address)
    shell.run(production, f"docker context create staging --docker host=unix://{staging.socket}")

    def deploy(flags, exit_code=0, **source):
        job = {"command": "sh -c 'test $$VERSION = 1'", "deploy": {"mode": "replicated-job"}}
        compose = {"name": "shop", "services": {"job": job | source}}
        compose["x-skep"] = {"environments": ENVIRONMENTS}
        (shell.home(production) / "compose.yaml").write_text(json.dumps(compose))
        return shell.run(production, f"skep deploy {flags}", exit_code)

    with run_lan_registry(hosts) as registry:

        def push(version):
            config = {"Env": ["PATH=/bin", f"VERSION={version}"]}
            registry.local.push("app", "1", [busybox_layer()], config=config)

        image = f"{registry.host}/app:1"
        push(1)
        deploy("--env staging --context staging", image=image)
        push(2)
        output = deploy("--env production --from staging", image=image)
        assert "revision 1 of shop-staging in context staging" in output

        build = {"dockerfile_inline": f"FROM {image}\nENV VERSION=1"}
        deploy("--env staging --context staging", build=build)
        assert "runs in another cluster" in deploy(
            "--env production --from staging", 1, build=build
        )
