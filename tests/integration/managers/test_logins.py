"""`skep login` at a standalone manager's own TLS port, across a restart, a reload and a restore."""

from __future__ import annotations

import os
import pty
import shutil
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.web_certificates import make_certificate
from tests.integration.managers.login_site import POLICY, Site, create_site
from tests.support.waiting import wait_until

SKEP = (sys.executable, "-m", "skep")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    site = create_site(tmp_path_factory.mktemp("site"))
    manager = site.manager
    try:
        assert manager.start("--peer", manager.address, *site.flags)["ready"]
        wait_until(lambda: manager.request("POST", "/cluster/access", POLICY).status == 200)
        assert manager.request("POST", "/cluster/access/users", {"Name": "alice"}).status == 201
        yield site
    finally:
        manager.kill()


@pytest.fixture(autouse=True)
def docker_config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CERT_PATH", "SKEP_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    return tmp_path / "docker"


def skep(*args: str, token: str = "", exit_code: int = 0) -> str:
    result = subprocess.run(
        [*SKEP, *args], input=token, capture_output=True, text=True, timeout=100, check=False
    )
    assert result.returncode == exit_code, result.stderr
    return result.stdout + result.stderr


def log_in(site: Site, *flags: str, exit_code: int = 0) -> str:
    token = site.create_token(OneTime=True)
    return skep(*site.login, "--token-stdin", *flags, token=token, exit_code=exit_code)


def whoami(*flags: str) -> str:
    return skep("auth", "whoami", "--context=prod", "--format={{.User}}", *flags).strip()


def test_prompt_does_not_echo_the_token(site: Site) -> None:
    token, (terminal, device) = site.create_token(OneTime=True), pty.openpty()
    command = ["setsid", "--ctty", "--wait", *SKEP, *site.login]
    with (
        open(terminal, "r+b", buffering=0) as screen,
        subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as process,
    ):
        os.close(device)
        shown = b""
        while b"Token: " not in shown:
            shown += screen.read(4096)
        screen.write(f"{token}\n".encode())
        while b"docker context use prod" not in shown:
            shown += screen.read(4096)

    assert (process.returncode, token.encode() in shown, whoami()) == (0, False, "alice")


def test_expired_login_is_renewed_with_its_address_and_ca(site: Site, monkeypatch) -> None:
    log_in(site, "--ttl=1s", "--use")
    wait_until(
        lambda: (
            b"expired"
            in subprocess.run([*SKEP, "token", "ls"], capture_output=True, check=False).stderr
        )
    )
    monkeypatch.setenv("SKEP_TOKEN", site.create_token(OneTime=True))

    output = skep("login")

    assert (output.startswith(f"Logged in to tcp://{site.address} as alice"), whoami()) == (
        True,
        "alice",
    )


@pytest.mark.skipif(shutil.which("docker") is None, reason="needs docker")
def test_foreign_context_is_replaced_only_by_force(site: Site) -> None:
    command = ["docker", "context", "create", "prod", "--docker", f"host=tcp://{site.address}"]
    subprocess.run(command, capture_output=True, check=True)
    token = site.create_token(OneTime=True)

    assert "--force" in skep(*site.login, "--token-stdin", token=token, exit_code=1)
    assert "did not create" in skep("logout", "--context=prod", exit_code=1)
    skep(*site.login, "--token-stdin", "--force", token=token)

    assert whoami() == "alice"


def test_failed_login_says_why_and_leaves_no_context(site: Site, docker_config: Path) -> None:
    unverified = skep(
        "login", f"https://{site.address.removeprefix('tcp://')}/", "--token-stdin", exit_code=1
    )
    malformed = skep(*site.login, "--token-stdin", token="hunter2", exit_code=1)
    unknown = skep(*site.login, "--token-stdin", token="skep_0", exit_code=1)

    assert "--tlscacert" in unverified
    assert ("is not a token" in malformed, "hunter2" in malformed) == (True, False)
    assert "used, revoked, expired or unknown" in unknown
    assert [path for path in docker_config.rglob("*") if path.is_file()] == []


def test_sighup_reloads_the_certificate(site: Site) -> None:
    file, renewed = site.directory / "server.pem", make_certificate("127.0.0.1")

    file.write_bytes(renewed.pem)
    (site.directory / "ca.pem").write_bytes(renewed.chain)
    site.manager.process.send_signal(signal.SIGHUP)

    wait_until(
        lambda: ssl.get_server_certificate(("127.0.0.1", site.port)) == renewed.chain.decode()
    )


def test_login_survives_a_restore_and_logout_needs_a_manager(site: Site, make_manager) -> None:
    log_in(site)
    backup, file = site.manager.request("GET", "/cluster/backup"), site.directory / "backup"
    file.write_bytes(backup.body)
    site.manager.kill()
    second = make_manager()
    try:
        assert "not revoked" in skep("logout", "--context=prod", exit_code=1)
        orders = {"Backup": str(file), "BackupKey": backup.headers["Skep-Backup-Key"]}
        assert second.start("--init", *site.flags, orders=orders)["ready"]

        assert whoami() == "alice"

        assert second.request("DELETE", "/cluster/access").status == 200
        assert "no access policy" in skep("login", "--context=prod", exit_code=1)
        assert "removed the context" in skep("logout", "--context=prod", "--force")
    finally:
        second.kill()
        assert site.manager.start("--peer", site.manager.address, *site.flags)["ready"]
