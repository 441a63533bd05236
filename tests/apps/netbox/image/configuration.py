"""As in NetBox's image, the settings come from variables and secrets."""

import os
from pathlib import Path


def read_secret(name):
    return Path("/run/secrets", name).read_text().strip()


ALLOWED_HOSTS = [*os.environ["ALLOWED_HOSTS"].split(), "localhost"]
SECURE_SSL_REDIRECT = os.environ.get("SECURE_SSL_REDIRECT") == "true"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["DB_HOST"],
        "NAME": "netbox",
        "USER": "netbox",
        "PASSWORD": read_secret("db_password"),
        "CONN_MAX_AGE": 300,
    }
}
REDIS = {
    "tasks": {"HOST": os.environ["REDIS_HOST"], "DATABASE": 0},
    "caching": {"HOST": os.environ["REDIS_HOST"], "DATABASE": 1},
}
MEDIA_ROOT = "/opt/netbox/netbox/media"
SECRET_KEY = read_secret("secret_key")
API_TOKEN_PEPPERS = {1: read_secret("api_token_pepper")}
# No census, and no check for releases.
ISOLATED_DEPLOYMENT = True
CENSUS_REPORTING_ENABLED = False
