"""Registry credentials from Docker's config.json and from credential helpers."""

from __future__ import annotations

import base64
import json
import os
from pathlib import Path

import pytest

from skep.api.errors import InvalidArgument
from skep.client import credentials
from skep.client.docker_config import get_default_config_dir

HUB = "https://index.docker.io/v1/"
HELPER = """#!/bin/sh
case $(cat) in
    user.test) echo '{"Username": "helped", "Secret": "s"}' ;;
    token.test) echo '{"Username": "<token>", "Secret": "t"}' ;;
    locked.test) echo "the keychain is locked"; exit 1 ;;
    *) echo "credentials not found in native keychain"; exit 1 ;;
esac
"""


@pytest.fixture(autouse=True)
def _helper(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "docker-credential-test").write_text(HELPER)
    (tmp_path / "docker-credential-test").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    credentials._ask_helper.cache_clear()


def find(directory: Path, config: object, image: str) -> object:
    (directory / "config.json").write_text(json.dumps(config))
    header = credentials.find_registry_auth(get_default_config_dir(), image)
    return header and json.loads(base64.urlsafe_b64decode(header))


@pytest.mark.parametrize(
    ("key", "image", "address"),
    [(HUB, "redis", HUB), ("https://a.test:5000/v2/", "a.test:5000/web:1", "a.test:5000")],
)
def test_stored_password_is_found(key: str, image: str, address: str, docker_config: Path) -> None:
    config = {"auths": {key: {"auth": base64.b64encode(b"me:a:b").decode()}}}

    expected = {"username": "me", "password": "a:b", "serveraddress": address}
    assert find(docker_config, config, image) == expected
    assert find(docker_config, config, "other.test/web") == ""


@pytest.mark.parametrize(
    ("registry", "expected"),
    [
        ("user.test", {"username": "helped", "password": "s", "serveraddress": "user.test"}),
        ("token.test", {"identitytoken": "t", "serveraddress": "token.test"}),
        ("unknown.test", ""),
    ],
)
def test_helper_of_a_registry_overrides_the_store(
    registry: str, expected: object, docker_config: Path
) -> None:
    config = {"credsStore": "missing", "credHelpers": {registry: "test"}}

    assert find(docker_config, config, f"{registry}/web") == expected


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"credsStore": "test"}, "the keychain is locked"),
        ({"credsStore": "missing"}, "docker-credential-missing"),
        ({"auths": {"locked.test": {"auth": "!"}}}, "damaged"),
    ],
)
def test_failure_is_reported(config: object, message: str, docker_config: Path) -> None:
    with pytest.raises(InvalidArgument, match=message):
        find(docker_config, config, "locked.test/web")
