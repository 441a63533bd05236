"""Services of another swarm as a stack file."""

from __future__ import annotations

import copy

import yaml

from agent.migration.core.stack_file import build_stack, render_stack
from agent.migration.core.stack_losses import list_unexported_settings
from agent.migration.core.swarm import SavedSwarm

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
    saved = SavedSwarm(
        services=[WEB],
        networks=[
            {"Id": "n1", "Name": "shop_front", "Driver": "overlay"},
            {"Id": "n2", "Name": "host"},
        ],
        configs=[{"Spec": {"Name": "site", "Data": "aGk="}}],
        secrets=[{"Spec": {"Name": "key"}}],
    )

    stack, files, notes = build_stack(saved, "files")

    assert list(list_unexported_settings(saved)) == []
    web = stack["services"]["web"]
    assert (web["image"], web["command"]) == ("web:1@sha256:" + "a" * 64, ["echo", "$$HOME"])
    assert web["networks"] == {"shop_front": {"aliases": ["web"]}}
    assert web["ports"] == [{"target": 80, "published": 8080}]
    assert web["deploy"]["resources"]["limits"] == {"cpus": "0.5", "memory": "1048576"}
    assert (web["deploy"]["replicas"], web["deploy"]["labels"]) == (3, {"team": "a"})
    assert stack["networks"] == {"shop_front": {"name": "shop_front", "driver": "overlay"}}
    assert stack["secrets"] == {"key": {"external": True}}
    assert (stack["volumes"], files) == ({"data": {"name": "data"}}, {"config-site": b"hi"})
    assert len(notes) == 2


def test_characters_that_yaml_treats_specially_are_escaped() -> None:
    stack = {"value": "a\x7f\x83\x85 \u2028 \u2029\ufeff\uffff 🐝"}

    assert yaml.safe_load(render_stack(stack)) == stack


def test_every_setting_that_the_file_lacks_is_named() -> None:
    service = copy.deepcopy(WEB)
    service["Spec"]["Mode"] = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}}
    container = service["Spec"]["TaskTemplate"]["ContainerSpec"]
    container["Mounts"][0]["VolumeOptions"] = {"Subpath": "public"}
    container |= {"Privileges": {"NoNewPrivileges": True}, "Isolation": "default", "Future": [7]}
    node = {"Spec": {"Labels": {"disk": "ssd"}, "Availability": "active"}}
    saved = SavedSwarm(
        services=[service],
        networks=[{"Id": "n3", "Name": "spare", "Driver": "overlay"}],
        nodes=[{**node, "Description": {"Hostname": "a"}}],
        completed_jobs=["shop_web"],
    )

    assert list(list_unexported_settings(saved)) == [
        "service shop_web loses Mode.ReplicatedJob.MaxConcurrent=1",
        "service shop_web loses Mounts.VolumeOptions.Subpath=public: its tasks will see the whole "
        "volume",
        "service shop_web loses Privileges.NoNewPrivileges=True",
        "service shop_web loses Future=7",
        "service shop_web has completed, and will run again",
        "network spare is left out: no service uses it",
        "node a loses its settings: disk=ssd, availability active",
    ]
