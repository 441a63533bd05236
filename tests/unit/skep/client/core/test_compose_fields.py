"""A plan names the changes of a service as its compose file does."""

import pytest

from skep.api.field_changes import diff_values
from skep.client.core.compose_fields import translate_fields

FILE = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o444}
SECRET = {"SecretName": "shop_key", "File": FILE}
VOLUME = {"Type": "volume", "Source": "rows", "Target": "/data", "VolumeOptions": {"NoCopy": True}}
PORT = {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}


def container(**fields):
    return {"TaskTemplate": {"ContainerSpec": fields}}


def translate(old, new):
    return [(f.Path, f.Old, f.New) for f in translate_fields(diff_values(old, new))]


@pytest.mark.parametrize(
    ("spec", "key", "value"),
    [
        (container(Image="web:2"), "image", "web:2"),
        (container(Env=["LogLevel=292"]), "environment.LogLevel", "292"),
        (container(Args=["sh", "-c", "echo hi"]), "command", "sh -c 'echo hi'"),
        (container(Labels={"App.Mode": "1"}), "labels.App.Mode", "1"),
        (container(StopGracePeriod=20 * 10**9), "stop_grace_period", "20s"),
        (container(Healthcheck={"Test": ["CMD-SHELL", "a || b"]}), "healthcheck.test", "a || b"),
        (container(Healthcheck={"StartPeriod": 10**9}), "healthcheck.start_period", "1s"),
        (container(Secrets=[SECRET]), "secrets", "shop_key"),
        (container(Mounts=[VOLUME | {"ReadOnly": True}]), "volumes", "rows:/data:ro"),
        (container(TTY=True), "tty", "true"),
        ({"EndpointSpec": {"Ports": [PORT]}}, "ports", "8080:80"),
        ({"Labels": {"skep.http.port": "80"}}, "x-skep.http.port", "80"),
        ({"Labels": {"Team": "a"}}, "deploy.labels.Team", "a"),
        ({"Mode": {"Replicated": {"Replicas": 3}}}, "deploy.replicas", "3"),
        (
            {"UpdateConfig": {"FailureAction": "pause"}},
            "deploy.update_config.failure_action",
            "pause",
        ),
        (
            {"TaskTemplate": {"Networks": [{"Target": "back", "Aliases": ["a"]}]}},
            "networks",
            "back",
        ),
        (
            {"TaskTemplate": {"Resources": {"Limits": {"MemoryBytes": 1 << 29}}}},
            "deploy.resources.limits.memory",
            "512M",
        ),
        (
            {"TaskTemplate": {"Resources": {"Limits": {"NanoCPUs": 5 * 10**8}}}},
            "deploy.resources.limits.cpus",
            "0.5",
        ),
        ({"TaskTemplate": {"LogDriver": {"Options": {"Tag": "a"}}}}, "logging.options.Tag", "a"),
    ],
)
def test_new_or_removed_setting_is_one_change(spec, key, value):
    assert translate({}, spec) == [(key, None, value)]
    assert translate(spec, {}) == [(key, value, None)]


@pytest.mark.parametrize(
    ("old", "new", "change"),
    [
        (
            container(Secrets=[SECRET]),
            container(Secrets=[SECRET | {"File": FILE | {"Mode": 0o400}}]),
            ("secrets[shop_key].mode", "0444", "0400"),
        ),
        (
            container(Mounts=[VOLUME]),
            container(Mounts=[VOLUME | {"ReadOnly": True}]),
            ("volumes[0].read_only", None, "true"),
        ),
        (
            {"EndpointSpec": {"Ports": [PORT]}},
            {"EndpointSpec": {"Ports": [PORT | {"PublishedPort": 81}]}},
            ("ports[0].published", "8080", "81"),
        ),
        (
            {"Mode": {"Replicated": {"Replicas": 3}}},
            {"Mode": {"Global": {}}},
            ("deploy.mode", "replicated", "global"),
        ),
    ],
)
def test_changed_part_of_a_setting_has_the_long_syntax(old, new, change):
    assert translate(old, new) == [change]
