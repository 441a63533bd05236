"""Which labels and options count as credentials."""

from __future__ import annotations

import pytest

from skep.api.access.redaction import hide_env_values, is_credential


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        ("splunk-token", "1", True),
        ("com.example.DB_PASSWORD", "1", True),
        ("loki-url", "https://user:pw@loki.example/push", True),
        ("o", "addr=10.0.0.1,username=me,password=pw", True),
        ("skep.rollout.notify", "https://chat.example/hooks/abc", True),
        ("skep.rollout.prometheus", "http://user:pw@prometheus", True),
        ("skep.rollout.prometheus", "http://prometheus:9090", False),
        ("skep.rollout.prometheus.secret", "name", False),
        ("traefik.http.middlewares.a.headers.customrequestheaders.X-Token", "1", False),
        ("com.docker.stack.image", "registry.example/app:1@sha256:ab", False),
        ("max-size", "10m", False),
    ],
)
def test_credentials_are_recognized(key: str, value: str, expected: bool) -> None:
    assert is_credential(key, value) is expected


def test_variables_keep_only_their_names() -> None:
    assert hide_env_values(["A=b=c", "EMPTY=", "UNSET"]) == [
        "A=(hidden)",
        "EMPTY=(hidden)",
        "UNSET",
    ]
