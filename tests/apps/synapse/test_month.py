"""Synapse, a Matrix server. It demands the collation C, keeps uploads, and holds long polls."""

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests

_CLIENT = "/_matrix/client/v3"


class Synapse(Application):
    title, language, versions = "Synapse", "Python", ("1.150.0", "1.167.1")
    secrets = {
        "db_password": "{password}",
        "registration_secret": "first-registration-secret",
        "signing_key": f"ed25519 a_test {'A' * 43}",
    }
    new_secret = ("registration_secret", "second-registration-secret")
    wrong_secret = ("signing_key", "not a key")

    def set_up(self, site, project):
        project.execute(
            f"register_new_matrix_user -c /config/homeserver.yaml -a -u alice -p {ADMIN_PASSWORD}"
        )
        user = {"type": "m.id.user", "user": "alice"}
        login = {"type": "m.login.password", "identifier": user, "password": ADMIN_PASSWORD}
        token = site.post(f"{_CLIENT}/login", login)["access_token"]
        self.login = {"Authorization": f"Bearer {token}"}
        self.room = site.post(f"{_CLIENT}/createRoom", {}, self.login)["room_id"]

    def write(self, site, text):
        message = {"msgtype": "m.text", "body": text}
        # Every tenth message has a file. Skep refuses to copy files that never rest to a preview.
        if text.endswith("1"):
            headers = self.login | {"Content-Type": "text/plain"}
            url = site.post("/_matrix/media/v3/upload", text, headers)["content_uri"]
            message |= {"msgtype": "m.file", "url": url}
        path = f"{_CLIENT}/rooms/{self.room}/send/m.room.message/{text}"
        return site.request("PUT", path, message, self.login)["event_id"]

    def read(self, site, key):
        message = site.get(f"{_CLIENT}/rooms/{self.room}/event/{key}", self.login)["content"]
        if message["msgtype"] == "m.text":
            return message["body"]
        path = f"/_matrix/client/v1/media/download/{message['url'].removeprefix('mxc://')}"
        return site.get(path, self.login)

    def listen(self, site):
        since = ""
        while True:
            answer = site.get(f"{_CLIENT}/sync?timeout=20000{since}", self.login)
            since = f"&since={answer['next_batch']}"
            for room in answer.get("rooms", {}).get("join", {}).values():
                yield from (event["content"].get("body") for event in room["timeline"]["events"])


class TestSynapse(MonthTests):
    application = Synapse()
