"""Redmine, an issue tracker. As in its image's example, it has no `depends_on`, and restarts."""

from tests.apps.application import Application
from tests.apps.runner import MonthTests

_SET_UP = (
    'Redmine::DefaultData::Loader.load("en"); Setting.rest_api_enabled = "1";'
    "admin = User.find(1); admin.update_column(:must_change_passwd, false); puts admin.api_key"
)


class Redmine(Application):
    title, language, versions = "Redmine", "Ruby", ("5.0", "6.0")
    secrets = {"db_name": "redmine", "db_password": "{password}", "secret_key": "first-secret-key"}
    new_secret = ("secret_key", "second-secret-key")
    wrong_secret = ("db_name", "mistyped")

    def set_up(self, site, project):
        key = project.execute(f"/entrypoint.sh bin/rails runner '{_SET_UP}'").split()[-1]
        self.login = {"X-Redmine-API-Key": key}
        site.post(
            "/projects.json", {"project": {"name": "Notes", "identifier": "notes"}}, self.login
        )

    def write(self, site, text):
        headers = self.login | {"Content-Type": "application/octet-stream"}
        upload = site.post("/uploads.json?filename=note.txt", text, headers)["upload"]
        issue = {"project_id": "notes", "subject": text, "uploads": [{"token": upload["token"]}]}
        return site.post("/issues.json", {"issue": issue}, self.login)["issue"]["id"]

    def read(self, site, key):
        issue = site.get(f"/issues/{key}.json?include=attachments", self.login)["issue"]
        files = issue["attachments"]
        return files and site.get(f"/attachments/download/{files[0]['id']}/note.txt", self.login)


class TestRedmine(MonthTests):
    application = Redmine()
