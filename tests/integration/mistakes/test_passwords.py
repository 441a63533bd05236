"""The site works after a deploy is undone that has followed PostgreSQL's ALTER ROLE."""

import re
import secrets

import pytest

from tests.integration.mistakes.checks import check_site, query
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]

_CANARY = "{skep.rollout.strategy: canary, skep.rollout.steps: '50:pause,100'}"


@pytest.fixture(autouse=True)
def _change_password(shop):
    password = secrets.token_hex(8)
    shop.run(f"git checkout -qf main; git clean -qf; sed -i '/DB_PASSWORD/s/=.*/={password}/' .env")
    query(shop, f"alter role shop password '{password}'")


def deploy(shop, flags, exit_code):
    accepted = " ".join(re.findall(r"--accept \S+", shop.run(f"skep deploy {flags}", 1)))
    return shop.run(f"skep deploy {flags} {accepted}", exit_code)


def test_rollback_of_a_canary_keeps_the_password(shop):
    shop.run(f'sed -i "s/^  web:/&\\n    deploy: {{replicas: 2, labels: {_CANARY}}}/" compose.yaml')
    deploy(shop, "--until-paused", 0)

    output = shop.run("skep rollback")

    check_site(shop)
    assert "the new credentials stay" in output


def test_keep_secrets_gives_the_password_to_the_old_release_after_a_failed_migration(shop):
    shop.run("echo 'alter table order' >migrations/3.sql")
    assert "deploy again with --keep-secrets" in deploy(shop, "", 1)

    deploy(shop, "--keep-secrets", 1)

    check_site(shop)
