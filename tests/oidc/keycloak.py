"""The real Keycloak, with a realm that follows the recipe of docs/reference/providers.md."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from tests.oidc.servers import IssuerServer
from tests.support.programs import require_program

_GROUPS_MAPPER = {
    "name": "groups",
    "protocol": "openid-connect",
    "protocolMapper": "oidc-group-membership-mapper",
    "config": {"claim.name": "groups", "full.path": "true", "id.token.claim": "true"},
}
_CLIENT = {
    "clientId": "skep",
    "publicClient": True,
    "redirectUris": ["http://127.0.0.1/callback"],
    "attributes": {
        "oauth2.device.authorization.grant.enabled": "true",
        "pkce.code.challenge.method": "S256",
    },
    "protocolMappers": [_GROUPS_MAPPER],
}
_ALICE = {
    "username": "alice",
    "enabled": True,
    "firstName": "Alice",
    "lastName": "Example",
    "email": "alice@example.com",
    "credentials": [{"type": "password", "value": "alice"}],
    "groups": ["/teams/shop"],
}
_REALM = {
    "realm": "corp",
    "enabled": True,
    "clients": [_CLIENT],
    "groups": [{"name": "teams", "subGroups": [{"name": "shop"}]}],
    "users": [_ALICE],
}


class Keycloak(IssuerServer):
    """The realm `corp`, with the user alice in the group /teams/shop."""

    @property
    def issuer(self) -> str:
        """The value of `issuer` in a policy."""
        return f"{super().issuer}/realms/corp"

    def _build_command(self) -> list[str | Path]:
        home = self.work_dir / "keycloak"  # a copy, since it writes into its own directories
        shutil.copytree(require_program("kc.sh", "keycloak").parents[1], home, symlinks=True)
        (home / "data/import").mkdir(parents=True)
        (home / "data/import/corp-realm.json").write_text(json.dumps(_REALM))
        return [
            "env", f"JAVA={home}/bin/java", "JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1",
            home / "bin/kc.sh", "start-dev", "--import-realm", "--db=dev-mem",
            f"--http-host={self.ip}", "--http-port=0", f"--https-port={self.port}",
            f"--https-certificate-file={self.work_dir}/server.pem",
            f"--https-certificate-key-file={self.work_dir}/server-key.pem",
        ]  # fmt: skip

    def _is_ready(self, log: str) -> bool:
        return "Listening on" in log
