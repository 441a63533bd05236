"""The labels, targets and mounts that a service which reloads may have."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.change_mode import get_change_signal
from skep.api.labels.table.secrets import CHANGE_MODE, CHANGE_SIGNAL
from skep.api.types.containers import Mount
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.reloads import KEY, TOKEN, reference, service
from tests.unit.manager.secrets.harness import with_secret

SIGNAL = {CHANGE_MODE.name: "signal"}


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({CHANGE_MODE.name: "reload"}, "write restart, signal or none"),
        ({CHANGE_MODE.name: ""}, "write restart, signal or none"),
        ({CHANGE_SIGNAL.name: "HUP"}, "it needs .*change-mode=signal"),
        ({CHANGE_MODE.name: "none", CHANGE_SIGNAL.name: "HUP"}, "it needs .*change-mode=signal"),
        (SIGNAL | {CHANGE_SIGNAL.name: "9"}, "a signal that a process can handle"),
        (SIGNAL | {CHANGE_SIGNAL.name: "sigstop"}, "a signal that a process can handle"),
        (SIGNAL | {CHANGE_SIGNAL.name: "\x1b[2J"}, r"write a signal .*, not '\\x1b\[2J'"),
    ],
)
def test_invalid_labels_are_rejected(labels: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        check_service_labels(service(KEY, labels=labels), [])


@pytest.mark.parametrize("signal", ["SIGUSR1", "hup", "12", "RTMIN+3"])
def test_signal_has_the_spellings_of_docker_kill(signal: str) -> None:
    assert (
        check_service_labels(service(KEY, labels=SIGNAL | {CHANGE_SIGNAL.name: signal}), []) == []
    )


@pytest.mark.parametrize("mode", ['"signal"', "Signal", "signal "])
def test_values_may_have_the_quotes_of_a_yaml_list_and_any_case(mode: str) -> None:
    labels = {CHANGE_MODE.name: mode, CHANGE_SIGNAL.name: '"USR1"'}

    assert check_service_labels(service(KEY, labels=labels), []) == []
    assert get_change_signal(labels) == "USR1"


@pytest.mark.parametrize("target", ["..data", "..1/key", ".", "/var/run/secrets/..root"])
def test_reserved_targets_are_rejected(target: str) -> None:
    with pytest.raises(InvalidSpec, match="reserves"):
        check_service_labels(service(reference("k", target), labels=SIGNAL), [])


def test_same_name_in_both_mounts_of_the_directory_is_rejected() -> None:
    spec = service(KEY, reference("other", "/var/run/secrets/key"), labels=SIGNAL)

    with pytest.raises(InvalidSpec, match="are one file"):
        check_service_labels(spec, [])


@pytest.mark.parametrize("target", ["/run/secrets/", "/run/secrets/a", "/var/run/secrets"])
def test_mount_in_the_directory_of_secrets_is_rejected(target: str) -> None:
    mounts = [Mount(Type="tmpfs", Target=target)]
    assert check_service_labels(service(KEY, labels={}, Mounts=mounts), []) == []

    with pytest.raises(InvalidSpec, match="choose another target"):
        check_service_labels(service(KEY, labels=SIGNAL, Mounts=mounts), [])


def test_secret_variable_gets_a_warning() -> None:
    (warning,) = check_service_labels(service(KEY, TOKEN), [])

    assert warning.startswith("a new version of secret t1 replaces the tasks")


async def test_template_as_a_variable_is_rejected() -> None:
    async with service_cluster() as cluster:
        template = SecretSpec(Name="key", Data=b"x", Templating=Driver(Name="golang"))
        secret = await create_object(cluster.cluster.env, SECRET, template)
        labels = SIGNAL | {"skep.secrets.env.KEY": "key"}

        with pytest.raises(InvalidSpec, match="secret key is a template"):
            await cluster.create(replace(with_secret(secret.ID), Labels=labels))
