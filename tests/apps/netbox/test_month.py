"""NetBox, an inventory of networks. It has a worker, checks `Host`, and migrates for minutes."""

import time

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests
from tests.apps.site import RequestError

_TAGS = "/api/extras/tags/"
_JOB_TIMEOUT_S = 30


class NetBox(Application):
    title, language, versions = "NetBox", "Python", ("4.7.0", "4.7.3")
    secrets = {"db_password": "{password}", "secret_key": "k" * 50, "api_token_pepper": "p" * 50}
    new_secret = ("secret_key", "n" * 50)
    wrong_secret = ("secret_key", "too short")
    needs_worker, first_deadline = True, "30m"

    def set_up(self, site, project):
        project.execute(
            f"env DJANGO_SUPERUSER_PASSWORD={ADMIN_PASSWORD}"
            " netbox createsuperuser --no-input --username admin --email admin@example.com"
        )
        admin = {"username": "admin", "password": ADMIN_PASSWORD}
        token = site.post("/api/users/tokens/provision/", admin)
        self.login = {"Authorization": f"Bearer nbt_{token['key']}.{token['token']}"}

    def write(self, site, text):
        """Create a tag. The worker creates every fifth one, which costs much more."""
        tag = {"name": text, "slug": text}
        if not text.endswith(("0", "5")):
            return site.post(_TAGS, tag, self.login)["slug"]
        site.post(f"{_TAGS}?background=true", [tag], self.login)
        for _ in range(_JOB_TIMEOUT_S // 2):
            time.sleep(2)
            if self.read(site, text):
                return text
        raise RequestError("the worker has not created the tag")

    def read(self, site, key):
        tags = site.get(f"{_TAGS}?slug={key}&fields=name", self.login)["results"]
        return tags and tags[0]["name"]


class TestNetBox(MonthTests):
    application = NetBox()
