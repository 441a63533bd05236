"""The equivalents of Compose's keys in a service. Docker's keys: tests/integration/compose."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from skep.api.labels.host_access import check_host_labels
from skep.api.labels.table.privileges import PRIVILEGES
from skep.api.types.services import ReplicatedJob
from tests.unit.skep.client.compose.conftest import (
    Folder,
    compose_file,
    get_container,
    get_service,
    stack_file,
)

_CONTAINER = "TaskTemplate.ContainerSpec"


@pytest.mark.parametrize(
    ("keys", "path", "expected"),
    [
        ("scale: 3", "Mode", {"Replicated": {"Replicas": 3}}),
        ("restart: no", "TaskTemplate.RestartPolicy", {"Condition": "none"}),
        ("cpus: 0.29", "TaskTemplate.Resources", {"Limits": {"NanoCPUs": 290_000_000}}),
        ("pids_limit: -1", "TaskTemplate.Resources", {}),
        ("mem_reservation: 1k", "TaskTemplate.Resources", {"Reservations": {"MemoryBytes": 1024}}),
        ("mem_limit: 1k\n    memswap_limit: 3k", "TaskTemplate.Resources.SwapBytes", 2048),
        ("mem_limit: 1k\n    memswap_limit: 1k", "TaskTemplate.Resources.SwapBytes", 0),
        ("mem_limit: 1k\n    memswap_limit: -1", "TaskTemplate.Resources.SwapBytes", -1),
        ("network_mode: host", "TaskTemplate.Networks", [{"Target": "host"}]),
        (
            "platform: linux/arm64/v8",
            "TaskTemplate.Placement.Platforms",
            [{"Architecture": "arm64", "OS": "linux"}],
        ),
        ("entrypoint: []", f"{_CONTAINER}.Command", [""]),
        ("group_add: [44, audio]", f"{_CONTAINER}.Groups", ["44", "audio"]),
        ("dns_opt: [rotate]", f"{_CONTAINER}.DNSConfig", {"Options": ["rotate"]}),
        ("extra_hosts: {a: ['::2', '::1']}", f"{_CONTAINER}.Hosts", ["::2 a", "::1 a"]),
        (
            "shm_size: 1k",
            f"{_CONTAINER}.Mounts",
            [{"Type": "tmpfs", "Target": "/dev/shm", "TmpfsOptions": {"SizeBytes": 1024}}],
        ),
        (
            "tmpfs: /a:exec,mode=700",
            f"{_CONTAINER}.Mounts",
            [
                {
                    "Type": "tmpfs",
                    "Target": "/a",
                    "TmpfsOptions": {"Mode": 0o700, "Options": [["exec"]]},
                }
            ],
        ),
        ("security_opt: [no-new-privileges]", f"{_CONTAINER}.Privileges.NoNewPrivileges", True),
        (
            "security_opt: [apparmor:unconfined]",
            f"{_CONTAINER}.Privileges.AppArmor.Mode",
            "disabled",
        ),
        (
            "security_opt: [seccomp=unconfined]",
            f"{_CONTAINER}.Privileges.Seccomp.Mode",
            "unconfined",
        ),
        ("security_opt: [label=type:a_t]", f"{_CONTAINER}.Privileges.SELinuxContext.Type", "a_t"),
    ],
)
def test_key_of_compose_has_its_equivalent(
    folder: Folder, keys: str, path: str, expected: Any
) -> None:
    loaded = folder.load(compose_file(keys))

    actual = msgspec.to_builtins(get_service(loaded))
    for part in path.split("."):
        actual = actual[part]
    assert (actual, loaded.warnings) == (expected, ())


_RESERVE = "deploy: {resources: {reservations: {devices: [%s]}}}"


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("privileged: true", {"privileged": "true"}),
        ("privileged: false\n    ipc: private", {}),
        ("pid: host\n    uts: host\n    cgroup: host", {"namespaces": "pid,uts,cgroup"}),
        ("ipc: host\n    userns_mode: host", {"namespaces": "ipc,userns"}),
        (
            "devices: [/dev/fuse, a.com/b=c, {source: /dev/a, target: /dev/b, permissions: r}]",
            {"devices": "/dev/fuse,a.com/b=c,/dev/a:/dev/b:r"},
        ),
        ("device_cgroup_rules: ['c 1:* r']", {"device-cgroup-rules": "c 1:* r"}),
        ("gpus: all", {"gpus": "all"}),
        ("gpus: [{device_ids: ['0', '3']}]", {"gpus": "device=0,3"}),
        (_RESERVE % "{driver: nvidia, count: 2, capabilities: [gpu]}", {"gpus": "2"}),
        (_RESERVE % "{driver: cdi, device_ids: [a.com/b=c]}", {"devices": "a.com/b=c"}),
        (
            "security_opt: [apparmor=web, systempaths=unconfined, seccomp=unconfined]",
            {"security-opt": "systempaths=unconfined,apparmor=web"},
        ),
    ],
)
def test_privileges_become_labels(folder: Folder, keys: str, expected: dict[str, str]) -> None:
    loaded = folder.load(compose_file(keys))

    labels = get_service(loaded).Labels
    actual = {
        key.removeprefix(PRIVILEGES.prefix): labels[key]
        for key in labels
        if key.startswith(PRIVILEGES.prefix)
    }
    assert (actual, loaded.warnings) == (expected, ())
    check_host_labels(get_service(loaded))


def test_seccomp_profile_is_loaded_from_its_file(folder: Folder) -> None:
    folder.write("profile.json", "{}")

    container = get_container(folder.load(compose_file("security_opt: [seccomp=profile.json]")))

    assert (container.Privileges.Seccomp.Mode, container.Privileges.Seccomp.Profile) == (
        "custom",
        b"{}",
    )


@pytest.mark.parametrize(
    ("ports", "label", "count"),
    [
        ("127.0.0.1:8080:80", "127.0.0.1:8080/tcp", 1),
        ("127.0.0.1::53/udp", "127.0.0.1:53/udp", 1),
        ("127.0.0.1:80:80, '[::1]:80:80', 81:81", "127.0.0.1:80/tcp,[::1]:80/tcp", 2),
        ("127.0.0.1:80:80, 80:80", None, 1),
        ("127.0.0.1:1-999:1-999", "127.0.0.1", 999),
        ("0.0.0.0:80:80", None, 1),
    ],
)
def test_host_address_of_a_port_becomes_a_label(
    folder: Folder, ports: str, label: str | None, count: int
) -> None:
    service = get_service(folder.load(stack_file(f"ports: [{ports}]")))

    assert service.Labels.get("skep.publish.address") == label
    assert len(service.EndpointSpec.Ports) == count


_OTHERS = "  db: {image: db}\n  migrate: {image: app}\n"


def test_depends_on_changes_only_a_label_of_the_service(folder: Folder) -> None:
    with_key = get_service(folder.load(stack_file("depends_on: [migrate, db]") + _OTHERS))
    without = get_service(folder.load(stack_file() + _OTHERS))

    assert with_key.Labels["skep.depends_on"] == "db:started,migrate:started"
    assert with_key.TaskTemplate == without.TaskTemplate


def test_service_that_must_complete_becomes_a_job(folder: Folder) -> None:
    keys = (
        "depends_on: {db: {condition: service_healthy},"
        " migrate: {condition: service_completed_successfully}}"
    )

    loaded = folder.load(stack_file(keys) + _OTHERS)

    assert get_service(loaded).Labels["skep.depends_on"] == "db:healthy,migrate:complete"
    assert get_service(loaded, "migrate").Mode.ReplicatedJob == ReplicatedJob()


def test_written_label_takes_precedence_over_depends_on(folder: Folder) -> None:
    keys = "depends_on: [db, migrate]\n    deploy: {labels: [skep.depends_on=db:healthy]}"

    labels = get_service(folder.load(stack_file(keys) + _OTHERS)).Labels

    assert labels["skep.depends_on"] == "db:healthy,migrate:started"


@pytest.mark.parametrize(
    ("other", "warning"),
    [
        ("dbs: {image: db}", "ignored: there is no service db; did you mean dbs?"),
        ("db: {image: db, deploy: {replicas: 0}}", "ignored: db has no replicas"),
        ("db: {image: db, depends_on: [web]}", "these services depend on one another"),
    ],
)
def test_dependency_that_docker_accepts_but_that_cannot_be_met_is_reported(
    folder: Folder, other: str, warning: str
) -> None:
    loaded = folder.load(stack_file("depends_on: [db]") + f"  {other}")

    assert "skep.depends_on" not in get_service(loaded).Labels
    assert warning in loaded.warnings[0]


def test_only_used_external_objects_must_exist(folder: Folder) -> None:
    text = stack_file("networks: [a, host]\n    secrets: [a]\n    configs: [a]")
    objects = "{a: {external: true, name: used}, host: {external: true}, b: {external: true}}"
    text += "".join(f"{kind}: {objects}\n" for kind in ("networks", "secrets", "configs"))

    spec = folder.load(text).spec

    assert spec.ExternalNetworks == spec.ExternalSecrets == spec.ExternalConfigs == ["used"]
    assert spec.Networks == spec.Secrets == spec.Configs == []


def test_bridge_network_becomes_an_overlay_with_a_warning(folder: Folder) -> None:
    loaded = folder.load(stack_file() + "networks: {default: {driver: bridge}}")

    assert (loaded.spec.Networks[0].Driver, len(loaded.warnings)) == ("overlay", 1)
