"""examples/shop as staging, and the preview `pr-1` with its data."""

import shutil
import tempfile
from contextlib import contextmanager
from pathlib import Path

import yaml

from tests.integration.application.deployment import Deployment
from tests.integration.application.images import save_hub_images
from tests.integration.application.machines import run_machines
from tests.manual.pages import ROOT, example

_ENVIRONMENTS = {
    "staging": {"overlay": "staging.yaml"},
    "pr-1": {
        "overlay": ["preview.yaml", "clean.yaml"],
        "ttl": "1h",
        "data-from": "staging",
        "clean-with": "clean",
    },
}
_OVERLAY = """\
services:
  web:
    ports: !override ["{port}:8000"]
    deploy: &node {{placement: {{constraints: ["node.hostname=={node}"]}}}}
  db: {{deploy: *node}}
secrets:
  db_password: {{file: {name}-password.txt}}
  database_url: {{file: {name}-url.txt}}
"""
STAGING_PORT, PREVIEW_PORT = 8081, 8082


class CopiedShop(Deployment):
    """The password of each overlay is `NAME-password`."""

    def write_overlay(self, name, port, machine):
        files = {
            f"{name}.yaml": _OVERLAY.format(name=name, port=port, node=machine.hostname),
            f"{name}-password.txt": f"{name}-password",
            f"{name}-url.txt": f"postgres://shop_a:{name}-password@db/shop",
        }
        for file, text in files.items():
            (self.laptop / file).write_text(text)

    def deploy(self, environment, exit_code=0):
        return self.run(f"skep deploy --resolve-image never --env {environment}", exit_code)

    def sql(self, environment, statement):
        """Run a statement with the application's login."""
        return self.run(f'skep exec --environment {environment} web shop sql "{statement}"').split()

    def fetch(self, port, path, flags=""):
        return self.run(f"curl -fsS --noproxy '*' {flags} {self.manager.address}:{port}/{path}")


@contextmanager
def run_staging():
    """Yield three machines with staging on the first. The preview's data goes to the second."""
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_machines(laptop := Path(folder)) as machines,
    ):
        archive = save_hub_images()
        for machine in machines:  # or a node would ask the registry
            machine.docker("load", stdin=archive, timeout_s=300)
        for name in ("Dockerfile", "shop.py", "users.sql"):
            shutil.copy(ROOT / "examples/shop" / name, laptop)
        compose = yaml.safe_load((ROOT / "examples/shop/compose.yaml").read_text())
        compose["x-skep"] = {"environments": _ENVIRONMENTS}
        (laptop / "compose.yaml").write_text(yaml.safe_dump(compose))
        (laptop / "clean.yaml").write_text(example("preview-data.md", "clean"))
        (laptop / ".dockerignore").write_text("*\n!shop.py\n")
        shop = CopiedShop(laptop, machines, None)
        shop.write_overlay("staging", STAGING_PORT, machines[0])
        shop.write_overlay("preview", PREVIEW_PORT, machines[1])
        shop.deploy("staging")
        yield shop
