"""Miniflux, a feed reader. It exits without its database, and has the password in a URL."""

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests
from tests.apps.site import encode_login


class Miniflux(Application):
    title, language, versions = "Miniflux", "Go", ("2.3.5", "2.3.6")
    secrets = {
        "db_password": "{password}",
        "database_url": "postgres://miniflux:{password}@db/miniflux?sslmode=disable",
        "admin_password": ADMIN_PASSWORD,
        "metrics_password": "first-password-of-prometheus",
    }
    new_secret = ("metrics_password", "second-password-of-prometheus")
    wrong_secret = ("database_url", "postgres://miniflux:mistyped@db/miniflux?sslmode=disable")
    reads_newer_schema = False

    def set_up(self, site, _project):
        key = site.post(
            "/v1/api-keys", {"description": "user"}, encode_login("admin", ADMIN_PASSWORD)
        )
        self.login = {"X-Auth-Token": key["token"]}

    def write(self, site, text):
        return site.post("/v1/categories", {"title": text}, self.login)["id"]

    def read(self, site, key):
        categories = site.get("/v1/categories", self.login)
        return next((category["title"] for category in categories if category["id"] == key), None)


class TestMiniflux(MonthTests):
    application = Miniflux()
