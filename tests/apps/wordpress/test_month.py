"""WordPress. It keeps uploads, redirects to its own address, and needs HTTPS for its API."""

from urllib.parse import urlencode, urlsplit

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests
from tests.apps.site import encode_login, encode_upload

_MEDIA = "/?rest_route=/wp/v2/media"
_CREATE_PASSWORD = (
    '$_SERVER["HTTP_HOST"] = "localhost"; require "wp-load.php";'
    'echo WP_Application_Passwords::create_new_application_password(1, ["name" => "user"])[0];'
)


class WordPress(Application):
    title, language, versions = "WordPress", "PHP", ("6.1", "6.8")
    secrets = {
        "db_user": "wordpress",
        "db_password": "{password}",
        "db_root_password": "password-of-root",
        "auth_key": "first-key-for-cookies",
    }
    new_secret = ("auth_key", "second-key-for-cookies")
    wrong_secret = ("db_user", "mistyped")

    def set_up(self, site, project):
        form = {"weblog_title": "Notes", "user_name": "admin", "admin_email": "admin@example.com"}
        form |= {"admin_password": ADMIN_PASSWORD, "admin_password2": ADMIN_PASSWORD}
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        site.post("/wp-admin/install.php?step=2", urlencode(form), headers)
        password = project.execute(f"php -r '{_CREATE_PASSWORD}'").split()[-1]
        self.login = encode_login("admin", password)

    def write(self, site, text):
        body, headers = encode_upload("file", f"{text}.txt", text)
        return site.post(_MEDIA, body, headers | self.login)["id"]

    def read(self, site, key):
        return site.get(urlsplit(site.get(f"{_MEDIA}/{key}")["source_url"]).path)


class TestWordPress(MonthTests):
    application = WordPress()
