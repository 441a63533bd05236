"""PocketBase, a back end in one program. It has SQLite, uploads and server-sent events."""

import json

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests
from tests.apps.site import encode_upload

_NOTES = "/api/collections/notes/records"


class PocketBase(Application):
    title, language, versions = "PocketBase", "Go", ("0.28.2", "0.36.8")
    secrets = {"admin_password": ADMIN_PASSWORD, "encryption_key": "k" * 32}
    new_secret = ("admin_password", "second-password-of-the-admin")
    wrong_secret = ("encryption_key", "w" * 32)

    def set_up(self, site, _project):
        admin = {"identity": "admin@example.com", "password": ADMIN_PASSWORD}
        token = site.post("/api/collections/_superusers/auth-with-password", admin)["token"]
        fields = [{"name": "text", "type": "text"}, {"name": "file", "type": "file"}]
        rules = {"listRule": "", "viewRule": "", "createRule": ""}
        notes = {"name": "notes", "type": "base", "fields": fields} | rules
        site.post("/api/collections", notes, {"Authorization": token})
        # The log is a second database, which a dump would not copy consistently.
        site.request("PATCH", "/api/settings", {"logs": {"maxDays": 0}}, {"Authorization": token})

    def write(self, site, text):
        return site.post(_NOTES, *encode_upload("file", "note.txt", text, text=text))["id"]

    def read(self, site, key):
        return site.get(f"/api/files/notes/{key}/{site.get(f'{_NOTES}/{key}')['file']}")

    def listen(self, site):
        with site.open("GET", "/api/realtime") as stream:
            for event in (json.loads(line[5:]) for line in stream if line.startswith(b"data:")):
                if "clientId" in event:
                    site.post("/api/realtime", event | {"subscriptions": ["notes"]})
                else:
                    yield event["record"]["text"]


class TestPocketBase(MonthTests):
    application = PocketBase()
