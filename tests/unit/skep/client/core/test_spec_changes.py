"""The history names what a revision changed."""

from __future__ import annotations

from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import SecretReference
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from skep.client.core.spec_changes import describe_changes


def spec(image: str, variables: list[str], secret_id: str, forced: int) -> ServiceSpec:
    secret = SecretReference(SecretID=secret_id, SecretName="db")
    container = ContainerSpec(Image=image, Env=variables, Secrets=[secret])
    return ServiceSpec(TaskTemplate=TaskSpec(ContainerSpec=container, ForceUpdate=forced))


def test_changes_are_named_without_their_values() -> None:
    before = spec("web:1", ["SAME=1", "TOKEN=old"], "first", 0)
    after = spec("web:2", ["SAME=1", "TOKEN=new", "ADDED=1"], "second", 1)

    assert describe_changes(before, after) == [
        "Image", "env TOKEN", "secret db", "ForceUpdate", "env ADDED",
    ]  # fmt: skip
