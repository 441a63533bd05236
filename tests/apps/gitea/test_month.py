"""Gitea, a Git server. It locks its files, has two ports, and starts without root."""

from urllib.parse import urlsplit

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests
from tests.apps.site import encode_login, encode_upload

_ISSUES = "/api/v1/repos/alice/notes/issues"
_KEY = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


class Gitea(Application):
    title, language, versions = "Gitea", "Go", ("1.25.4", "1.25.5")
    secrets = {"internal_token": "first-internal-token", "signing_key": _KEY.decode()}
    new_secret = ("internal_token", "second-internal-token")
    wrong_secret = ("signing_key", "not a key")

    def set_up(self, site, project):
        project.execute(
            "gitea -c /etc/gitea/app.ini admin user create --admin --username alice"
            f" --password {ADMIN_PASSWORD} --email alice@example.com"
        )
        rights, login = {"name": "user", "scopes": ["all"]}, encode_login("alice", ADMIN_PASSWORD)
        token = site.post("/api/v1/users/alice/tokens", rights, login)["sha1"]
        self.login = {"Authorization": f"token {token}"}
        site.post("/api/v1/user/repos", {"name": "notes", "auto_init": True}, self.login)

    def write(self, site, text):
        number = site.post(_ISSUES, {"title": text}, self.login)["number"]
        body, headers = encode_upload("attachment", "note.txt", text)
        site.post(f"{_ISSUES}/{number}/assets", body, headers | self.login)
        return number

    def read(self, site, key):
        assets = site.get(f"{_ISSUES}/{key}/assets", self.login)
        return assets and site.get(urlsplit(assets[0]["browser_download_url"]).path, self.login)


class TestGitea(MonthTests):
    application = Gitea()
