"""The shop of project/ on three machines, with a customer who keeps ordering."""

import shutil
import tempfile
from pathlib import Path

import pytest

from tests.integration.application.deployment import Deployment
from tests.integration.application.images import save_database, save_gunicorn
from tests.integration.application.machines import run_machines

_COMMIT = "git add .; git -c user.name=Shop -c user.email=shop@example.com commit -q -m"
_CREATE_HISTORY = f"""
printf 'DB_PASSWORD=b7c1e94fd02a\\nSECRET_KEY=5e0a83d6f1c47b92\\n' >.env
echo docker/ >.gitignore
git init -q -b main
{_COMMIT} 'Take orders'
echo 'create index on orders (shipped)' >migrations/2.sql
{_COMMIT} 'Find unshipped orders by an index'
"""


@pytest.fixture(scope="module")
def shop():
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_machines(Path(folder)) as machines,
    ):
        for archive in (save_database("postgres"), save_gunicorn()):
            for machine in machines:
                machine.docker("load", stdin=archive)
        shutil.copytree(Path(__file__).parent / "project", folder, dirs_exist_ok=True)
        shop = Deployment(Path(folder), machines, registry=None)
        shop.run(_CREATE_HISTORY + "skep deploy")
        with shop.customer.shop(shop.netns):
            yield shop
