"""Secrets share a lease if they make the same request."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from agent.secrets.leases.core.requests import build_lease_requests
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.cluster.assignments import AssignedSecret


def secret(name: str, **labels: str) -> AssignedSecret:
    labels = {"mode": "leased", "path": "pki/issue/web", "field": name, **labels}
    return AssignedSecret(
        ID=name, Name=name, LeaseLabels={f"skep.vault.{k}": v for k, v in labels.items()}
    )


def test_secrets_of_one_path_share_a_request_with_the_longest_grace_period() -> None:
    secrets = [secret("key", grace="1s"), secret("crt", grace="1m")]

    (request,) = build_lease_requests(secrets, str)

    assert (request.subject, request.grace_s) == ("secrets crt, key", 60)
    assert build_lease_requests(reversed(secrets), str) == [request]


@pytest.mark.parametrize("labels", [{"path": "pki/issue/db"}, {"role": "b"}, {"param.ttl": "1h"}])
def test_another_path_role_or_parameter_is_another_request(labels: dict[str, str]) -> None:
    assert len(build_lease_requests([secret("a"), secret("b", **labels)], str)) == 2


def expand_to(value: str) -> Callable[[str], str]:
    return lambda text: text.replace("{{.Service.Name}}", value)


def test_path_and_parameters_are_expanded() -> None:
    labels = {"path": "pki/issue/{{.Service.Name}}", "param.common_name": "{{.Service.Name}}"}

    (request,) = build_lease_requests([secret("a", **labels)], expand_to("db"))

    assert (request.path, request.params) == ("pki/issue/db", (("common_name", "db"),))


def test_expanded_path_is_validated_again() -> None:
    with pytest.raises(InvalidSpec, match="write a path"):
        build_lease_requests([secret("a", path="pki/{{.Service.Name}}")], expand_to("../sys"))
