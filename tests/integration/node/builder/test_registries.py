"""Images of registries that want a login: only the client has it."""

from __future__ import annotations

import base64
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.docker_plugins import needs_plugins
from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, RegistryServer, htpasswd_auth, run_registry
from tests.integration.node.token_registry import run_token_registry

pytestmark = [
    needs_plugins,
    pytest.mark.skipif(
        BINARY is None or shutil.which("htpasswd") is None, reason="needs docker-registry, htpasswd"
    ),
]


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[RegistryServer]:
    """Lend a registry that opens to ann alone."""
    with run_registry(htpasswd_auth(tmp_path, "ann", "secret")) as registry:
        yield registry


@pytest.fixture
def customer(every_client: Project, registry: RegistryServer, tmp_path: Path) -> Project:
    """Lend a project whose client has ann's login."""
    return _with_login(every_client, registry, tmp_path)


def _with_login(project: Project, registry: RegistryServer, root: Path) -> Project:
    config = root / "config"
    config.mkdir()
    (config / "cli-plugins").symlink_to(project.config / "cli-plugins")
    login = base64.b64encode(b"ann:secret").decode()
    (config / "config.json").write_text(json.dumps({"auths": {registry.host: {"auth": login}}}))
    project.config = config
    return project


def test_result_is_pushed_and_is_a_base_then(customer: Project, registry: RegistryServer) -> None:
    name = f"{registry.host}/team/base:1"
    customer.write("FROM busybox\nRUN echo pushed >/f\n")
    customer.build("-t", name, "--push")
    customer.docker("image", "rm", name)

    customer.write(f"FROM {name}\nRUN cat /f\n")
    printed = customer.build("--no-cache")

    assert any(line.endswith(" pushed") for line in printed.err.splitlines())


def test_without_a_login_the_base_is_refused(
    every_client: Project, registry: RegistryServer
) -> None:
    every_client.write(f"FROM {registry.host}/team/base:1\n")

    printed = every_client.docker("build", ".")

    assert 1 == printed.code
    assert f"FROM {registry.host}/team/base:1" in printed.err


def test_client_gets_the_tokens_and_keeps_its_password(
    every_client: Project, tmp_path: Path
) -> None:
    with run_token_registry(tmp_path, "ann", "secret") as (registry, tokens):
        customer = _with_login(every_client, registry, tmp_path)
        name = f"{registry.host}/team/base:1"
        customer.write("FROM busybox\nRUN echo pushed >/f\n")
        pushed = customer.build("-t", name, "--push")
        customer.docker("image", "rm", name)
        customer.write(f"FROM {name}\nRUN cat /f\n")

        pulled = customer.build("--no-cache")

        assert {("ann", "secret")} == set(tokens.users)
        for printed in (pushed, pulled):
            assert f"token for {registry.host}" in printed.err
            assert "sharing credentials" not in printed.err
