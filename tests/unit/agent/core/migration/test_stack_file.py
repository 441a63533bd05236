"""Services of another swarm as a stack file."""

from __future__ import annotations

from agent.core.migration.stack_file import stack_of

WEB = {
    "Spec": {
        "Name": "shop_web",
        "Labels": {"com.docker.stack.namespace": "shop", "team": "a"},
        "Mode": {"Replicated": {"Replicas": 3}},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "web:1@sha256:" + "a" * 64,
                "Args": ["echo", "$HOME"],
                "Secrets": [{"SecretName": "key", "File": {"Name": "key", "Mode": 0o400}}],
                "Configs": [{"ConfigName": "site", "File": {"Name": "/site.conf"}}],
                "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}],
            },
            "Networks": [{"Target": "n1", "Aliases": ["web"]}],
            "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 1 << 20}},
        },
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
    }
}


def test_services_become_a_stack() -> None:
    stack, files, remarks = stack_of(
        [WEB],
        [{"Id": "n1", "Name": "shop_front", "Driver": "overlay"}, {"Id": "n2", "Name": "host"}],
        [{"Spec": {"Name": "site", "Data": "aGk="}}],
        {},
        "files",
    )

    web = stack["services"]["web"]
    assert ("web:1", ["echo", "$$HOME"]) == (web["image"], web["command"])
    assert {"shop_front": {"aliases": ["web"]}} == web["networks"]
    assert [{"target": 80, "published": 8080}] == web["ports"]
    assert {"cpus": "0.5", "memory": "1048576"} == web["deploy"]["resources"]["limits"]
    assert (3, {"team": "a"}) == (web["deploy"]["replicas"], web["deploy"]["labels"])
    assert {"shop_front": {"name": "shop_front", "driver": "overlay"}} == stack["networks"]
    assert {"key": {"external": True}} == stack["secrets"]
    assert ({"data": {"name": "data"}}, {"config-site": b"hi"}) == (stack["volumes"], files)
    assert 2 == len(remarks)
