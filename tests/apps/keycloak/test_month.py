"""Keycloak, a login server. It starts slowly, has a second port for health, and clusters."""

from tests.apps.application import ADMIN_PASSWORD, Application
from tests.apps.runner import MonthTests

_USERS = "/admin/realms/master/users"


class Keycloak(Application):
    title, language, versions = "Keycloak", "Java", ("26.5.0", "26.5.6")
    secrets = {"db_user": "keycloak", "db_password": "{password}", "admin_secret": ADMIN_PASSWORD}
    new_secret = ("admin_secret", "a-secret-that-only-a-first-start-stores")
    wrong_secret = ("db_user", "mistyped")

    def set_up(self, site, _project):
        """Log in once; the first start has created the admin's client."""
        _log_in(site)

    def write(self, site, text):
        site.post(_USERS, {"username": text}, _log_in(site))
        return text

    def read(self, site, key):
        users = site.get(f"{_USERS}?exact=true&username={key}", _log_in(site))
        return users and users[0]["username"]


def _log_in(site):
    form = f"grant_type=client_credentials&client_id=admin&client_secret={ADMIN_PASSWORD}"
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    token = site.post("/realms/master/protocol/openid-connect/token", form, headers)["access_token"]
    return {"Authorization": f"Bearer {token}"}


class TestKeycloak(MonthTests):
    application = Keycloak()
