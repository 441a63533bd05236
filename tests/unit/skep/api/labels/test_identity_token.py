"""The labels of a service's token file."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.identity_token import (
    TokenSettings,
    check_identity_labels,
    parse_token_settings,
)
from skep.api.labels.table.privileges import IDENTITY_AUDIENCE, IDENTITY_FILE, IDENTITY_LIFETIME
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def test_audience_alone_gives_the_defaults() -> None:
    assert parse_token_settings({}) is None
    assert parse_token_settings({IDENTITY_AUDIENCE.name: '"api://a"'}) == TokenSettings(
        "api://a", "token", 3600
    )


@pytest.mark.parametrize(
    ("labels", "reason"),
    [
        ({IDENTITY_LIFETIME.name: "1h"}, "it needs skep.identity.audience"),
        ({IDENTITY_AUDIENCE.name: "a,b"}, "write one audience"),
        ({IDENTITY_AUDIENCE.name: "skep-sync"}, "reserved for the managers"),
        ({IDENTITY_AUDIENCE.name: "a", IDENTITY_FILE.name: "../token"}, "without the directory"),
        ({IDENTITY_AUDIENCE.name: "a", IDENTITY_LIFETIME.name: "9s"}, "from 10s to 24h"),
        ({IDENTITY_AUDIENCE.name: "a", IDENTITY_LIFETIME.name: "25h"}, "from 10s to 24h"),
        ({IDENTITY_AUDIENCE.name: "a", IDENTITY_LIFETIME.name: "soon"}, "from 10s to 24h"),
    ],
)
def test_invalid_label_is_refused(labels: dict[str, str], reason: str) -> None:
    with pytest.raises(InvalidSpec, match=reason):
        parse_token_settings(labels)


@pytest.mark.parametrize(
    "container",
    [
        ContainerSpec(Mounts=[Mount(Target="/run/identity/")]),
        ContainerSpec(Secrets=[SecretReference(File=FileTarget(Name="../identity/key"))]),
    ],
)
def test_other_file_in_the_tokens_directory_is_refused(container: ContainerSpec) -> None:
    spec = ServiceSpec(
        Labels={IDENTITY_AUDIENCE.name: "a"}, TaskTemplate=TaskSpec(ContainerSpec=container)
    )

    with pytest.raises(InvalidSpec, match="the token needs /run/identity"):
        check_identity_labels(spec)
