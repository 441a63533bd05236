"""Parse Server, a back end for apps. Its two replicas hold websockets, and share them by Redis."""

import json

from wsproto import ConnectionType, WSConnection, events

from tests.apps.application import Application
from tests.apps.runner import MonthTests

_NOTES = "/parse/classes/Note"
_HEADERS = {"X-Parse-Application-Id": "notes"}


class ParseServer(Application):
    title, language, versions = "Parse Server", "JavaScript", ("8.6.94", "9.10.0")
    secrets = {
        "db_password": "{password}",
        "database_url": "mongodb://root:{password}@db/parse?authSource=admin",
        "master_key": "first-master-key",
    }
    new_secret = ("master_key", "second-master-key")
    wrong_secret = ("database_url", "mongodb://root:mistyped@db/parse?authSource=admin")

    def set_up(self, site, _project):
        """Create the class, which its first object does."""
        self.write(site, "first")

    def write(self, site, text):
        return site.post(_NOTES, {"text": text}, _HEADERS)["objectId"]

    def read(self, site, key):
        return site.get(f"{_NOTES}/{key}", _HEADERS)["text"]

    def listen(self, site):
        websocket = WSConnection(ConnectionType.CLIENT)

        def send(message):
            stream.sendall(websocket.send(events.TextMessage(json.dumps(message))))

        with site.connect() as stream:
            stream.sendall(websocket.send(events.Request(site.host, "/parse")))
            while data := stream.recv(65536):
                websocket.receive_data(data)
                for event in websocket.events():
                    if isinstance(event, events.AcceptConnection):
                        send({"op": "connect", "applicationId": "notes"})
                    elif isinstance(event, events.Ping):
                        stream.sendall(websocket.send(event.response()))
                    elif not isinstance(event, events.TextMessage):
                        return
                    elif (message := json.loads(event.data))["op"] == "connected":
                        query = {"className": "Note", "where": {}}
                        send({"op": "subscribe", "requestId": 1, "query": query})
                    elif message["op"] == "create":
                        yield message["object"]["text"]


class TestParseServer(MonthTests):
    application = ParseServer()
