"""A real provider for people, and an issuer of CI tokens, on loopback or on a cluster's LAN."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlencode

from joserfc.jwk import import_key

from tests.fakes.id_tokens import generate_key, sign_id_token
from tests.integration.cluster.lan import Lan
from tests.oidc.job_issuer import REQUEST_TOKEN
from tests.support.certificates import make_certificates
from tests.support.ports import free_port
from tests.support.programs import require_program
from tests.support.waiting import wait_until

_HERE = Path(__file__).parent


@dataclass
class IssuerServer:
    """An issuer with HTTPS. `enter` is the command that enters its network namespace."""

    work_dir: Path
    ip: str
    port: int
    enter: Sequence[str] = ()
    _process: subprocess.Popen | None = None

    @property
    def issuer(self) -> str:
        """The value of `issuer` in a policy."""
        return f"https://{self.ip}:{self.port}"

    @property
    def ca(self) -> Path:
        """The value of `ca-file` in a policy."""
        return self.work_dir / "ca.pem"

    def start(self) -> None:
        """Start the server, and wait until it listens."""
        path = self.work_dir / "server.log"
        with path.open("wb") as log:
            self._process = process = subprocess.Popen(
                [*self.enter, *self._build_command()], cwd=self.work_dir, stdout=log, stderr=log
            )
        wait_until(lambda: self._is_ready(path.read_text()) or process.poll(), self.issuer, 300)
        assert process.poll() is None, path.read_text()

    def stop(self) -> None:
        """Kill the server."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def rotate_key(self) -> None:
        """Replace the signing key. A `PersonProvider` reads it at its start."""
        key = generate_key(is_rsa=True).as_dict(private=True)
        (self.work_dir / "key.json").write_text(json.dumps(key))

    def build_browser(self, account: str) -> str:
        """Return a command, fit for `BROWSER`, that logs in as an account at the URL after it."""
        path = self.work_dir / f"browser-{account}"
        words = shlex.join([sys.executable, "-I", str(_HERE / "browser.py"), str(self.ca), account])
        path.write_text(f'#!/bin/sh\nexec {words} "$1"\n')
        path.chmod(0o755)
        return str(path)

    def _build_command(self) -> list[str | Path]:
        raise NotImplementedError

    def _is_ready(self, log: str) -> bool:
        return "ready\n" in log


@dataclass
class PersonProvider(IssuerServer):
    """npm's oidc-provider. Its client is `skep`, and its scopes are `profile` and `groups`."""

    redirect_uris: Sequence[str] = ()
    has_thin_tokens: bool = False

    def set_account(self, account: str, groups: Sequence[str] = (), name: str = "") -> None:
        """Add or change an account. `account` is its subject, and by default its name."""
        path = self.work_dir / "accounts.json"
        accounts = json.loads(path.read_text()) if path.exists() else {}
        accounts[account] = {"preferred_username": name or account, "groups": list(groups)}
        path.write_text(json.dumps(accounts))

    def _build_command(self) -> list[str | Path]:
        node = require_program("node", "oidc")
        arguments = [node.parents[2], self.ip, str(self.port), *self.redirect_uris]
        variable = f"THIN_TOKENS={self.has_thin_tokens}"
        return ["env", variable, node, _HERE / "provider.mjs", *arguments]


@dataclass
class ThinTokenProvider(PersonProvider):
    """Keeps names and groups out of ID tokens, as Okta does."""

    has_thin_tokens: bool = True


class JobIssuer(IssuerServer):
    """Issues tokens as GitHub Actions and GitLab do. `tests.fakes.id_tokens` has their claims."""

    def build_github_variables(self, claims: dict) -> dict[str, str]:
        """Return the environment of a job that may request a token with these claims."""
        query = urlencode({"api-version": "2.0", "job": json.dumps(claims)})
        return {
            "GITHUB_ACTIONS": "true",
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.issuer}/token?{query}",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": REQUEST_TOKEN,
            "no_proxy": self.ip,
        }

    def sign(self, claims: dict, audience: str) -> str:
        """Return a token, as GitLab puts one into a job's variable."""
        key = import_key(json.loads((self.work_dir / "key.json").read_text()))
        return sign_id_token(key, {"iss": self.issuer, "aud": audience, **claims})

    def _build_command(self) -> list[str | Path]:
        python = ["env", f"PYTHONPATH={_HERE.parents[1]}", sys.executable]
        return [*python, "-m", "tests.oidc.job_issuer", self.work_dir, self.ip, str(self.port)]


Server = TypeVar("Server", bound=IssuerServer)


@contextmanager
def run_issuer(kind: Callable[..., Server], lan: Lan | None = None) -> Iterator[Server]:
    """Run a server while the block runs. On a LAN, only the hosts can reach it."""
    ip, enter = ("127.0.0.1", ()) if lan is None else lan.add_server_address()
    with tempfile.TemporaryDirectory(prefix="skep-oidc-") as directory:
        server = kind(make_certificates(Path(directory), ip), ip, free_port(), enter)
        server.rotate_key()
        try:
            server.start()
            yield server
        finally:
            server.stop()


def format_exports(variables: dict[str, str]) -> str:
    """Return a line of shell that exports variables."""
    return f"export {shlex.join(f'{name}={value}' for name, value in variables.items())}\n"
