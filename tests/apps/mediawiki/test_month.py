"""MediaWiki. It has a job runner, forces HTTPS, and its migration breaks the older version."""

from tests.apps.application import Application
from tests.apps.runner import MonthTests

_PAGES = "/rest.php/v1/page"
_ANONYMOUS_TOKEN = "+\\"


class MediaWiki(Application):
    title, language, versions = "MediaWiki", "PHP", ("1.39", "1.43")
    secrets = {
        "db_user": "wiki",
        "db_password": "{password}",
        "db_root_password": "password-of-root",
        "secret_key": "first-secret-key",
    }
    new_secret = ("secret_key", "second-secret-key")
    wrong_secret = ("db_user", "mistyped")
    reads_newer_schema = False

    def set_up(self, site, _project):
        """Write a first page; the job `migrate` has installed the wiki."""
        self.write(site, "first")

    def write(self, site, text):
        page = {"title": text, "source": text, "comment": "", "token": _ANONYMOUS_TOKEN}
        return site.post(_PAGES, page)["key"]

    def read(self, site, key):
        return site.get(f"{_PAGES}/{key}")["source"]


class TestMediaWiki(MonthTests):
    application = MediaWiki()
