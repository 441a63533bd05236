"""Credentials are found under any name, and settings are left alone."""

import pytest

from skep.api.credential_values import list_credentials


@pytest.mark.parametrize(
    "variable",
    [
        "PGPASSWORD=shop",
        "SECRET_KEY_BASE=words",
        "STRIPE_KEY_LIVE=words",
        "API_KEYS=a,b",
        "GITHUB_PAT=words",
        "BUILD_TOKEN=words",
        "app.clientSecret.live=words",
        "MAILER=8f3a1c9d7e",
        "MAILER=qwhdkzmeplxnvbrt",
        "MAILER=x7!Kp#2q",
        "HEROKU=12345678-1234-4321-8765-123456789012",
        "SLACK_WEBHOOK_URL=https://hooks.example.com/services/T0/8f3a1c9d7e",
        "DEPLOY_HOOK=https://ci.example.com/8f3a1c9d7e",
        "ERRORS=https://8f3a1c9d7e@errors.example.com/1",
    ],
)
def test_whole_value_is_a_credential(variable):
    name, _, value = variable.partition("=")
    assert list_credentials(name, value) == [value]


@pytest.mark.parametrize(
    "value",
    ["postgres://shop:pw@db/shop", "redis://:pw@cache", "Server=db;Password=pw;Pooling=true"],
)
def test_password_inside_a_value_is_found_even_in_a_setting(value):
    assert list_credentials("RESULT_BACKEND", value) == ["pw"]


@pytest.mark.parametrize(
    "variable",
    [
        "VERSION=8f3a1c9d7e",
        "GIT_SHA=8f3a1c9d7e",
        "BUILD_ID=8f3a1c9d7e",
        "LOG_LEVEL=debug",
        "THEME=midnight2",
        "GREETING=Welcome to version 2!",
        "JAVA_OPTS=-Xmx2048m -XX:+UseContainerSupport",
        "TOKEN_TTL=3600",
        "MAX_TOKENS=4096",
        "TOKEN_URL=https://login.example.com/oauth2/token",
        "CDN=https://d1x8f3a1c9d7e.example.net/assets",
        "DB_PASSWORD_FILE=/run/secrets/db",
        "MYSQL_ALLOW_EMPTY_PASSWORD=yes",
        "DB_PASSWORD=",
    ],
)
def test_setting_has_no_credential(variable):
    assert list_credentials(*variable.partition("=")[::2]) == []
