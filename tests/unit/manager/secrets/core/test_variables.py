"""Services and rotations are refused if a secret variable could not be set."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.core.labels import check_service_labels
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import SECRET_VARIABLE
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.service_cluster import ServiceCluster, service_cluster


def build_spec(variables: dict[str, str], secret_id: str = "s1", *env: str) -> ServiceSpec:
    reference = SecretReference(File=FileTarget(Name="db"), SecretID=secret_id, SecretName="shop")
    container = ContainerSpec(Image="app", Secrets=[reference], Env=[*env])
    labels = {SECRET_VARIABLE.prefix + name: target for name, target in variables.items()}
    return ServiceSpec(Name="web", Labels=labels, TaskTemplate=TaskSpec(ContainerSpec=container))


async def create_secret(cluster: ServiceCluster, data: bytes) -> str:
    return (await create_object(cluster.cluster.env, SECRET, SecretSpec(Name="shop", Data=data))).ID


@pytest.mark.parametrize(
    ("name", "target", "reason"),
    [
        ("", "db", "not the name of a variable"),
        ("1A", "db", "not the name of a variable"),
        ("A=B", "db", "not the name of a variable"),
        ("PLAIN", "db", "also sets PLAIN with --env"),
        ("A", "shop", "name the target of secret shop, which is /run/secrets/db"),
        ("A", "hunter2", r"not the target of a secret or config .*\(it has /run/secrets/db\)"),
    ],
)
def test_invalid_label_is_refused(name: str, target: str, reason: str) -> None:
    with pytest.raises(InvalidSpec, match=reason) as raised:
        check_service_labels(build_spec({name: target}, "s1", "PLAIN=1"), [])

    assert "hunter2" not in raised.value.message


def test_secret_of_an_unchanged_label_cannot_be_removed() -> None:
    stored = build_spec({"db.password": "db"})
    without = replace(stored, TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="app")))

    assert check_service_labels(stored, []) == []
    with pytest.raises(InvalidSpec, match="it has none"):
        check_service_labels(without, [stored])


@pytest.mark.parametrize(
    ("data", "count", "reason"),
    [(b"a\0", 1, "variable A0 of service web: it contains a NUL"), (b"a" * 120_000, 9, "in all")],
    ids=["NUL", "too many"],
)
async def test_service_with_unusable_values_is_refused(
    data: bytes, count: int, reason: str
) -> None:
    async with service_cluster() as cluster:
        secret_id = await create_secret(cluster, data)

        with pytest.raises(InvalidSpec, match=reason):
            await cluster.create(build_spec({f"A{n}": "db" for n in range(count)}, secret_id))


async def test_rotation_to_an_unusable_value_is_refused_and_changes_nothing() -> None:
    async with service_cluster() as cluster:
        secret_id = await create_secret(cluster, b"good")
        await cluster.create(build_spec({"A": "db"}, secret_id))

        with pytest.raises(InvalidSpec, match="variable A of service web: it is not UTF-8"):
            await rotate_secret_or_config(cluster.cluster.env, SECRET, "shop", b"\xff", SYSTEM)

        assert [secret.id for secret in cluster.store.view().secrets] == [secret_id]


@pytest.mark.parametrize(
    "labels", [{f"{SECRET_VARIABLE.prefix}A": "other"}, {f"{SECRET_VARIABLE.prefix}1A": "db"}]
)
def test_invalid_label_that_an_older_release_has_stored_only_causes_a_warning(
    labels: dict[str, str],
) -> None:
    stored = replace(build_spec({}), Labels=labels)
    changed = replace(stored, Labels={**labels, "team": "shop"})

    (warning,) = check_service_labels(changed, [stored])

    assert warning.startswith(f"label {SECRET_VARIABLE.prefix}")
    with pytest.raises(InvalidSpec):
        check_service_labels(
            replace(stored, Labels={**labels, f"{SECRET_VARIABLE.prefix}B": "typo"}), [stored]
        )
