"""A project with the environments production, staging and pr-*."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults, StackSettings

DECLARATIONS = """\
name: shop
x-skep:
  environments:
    production: {stack: shop, overlay: production.yaml, env-file: production.env}
    staging: {overlay: staging.yaml, env-file: staging.env}
    pr-*: {overlay: preview.yaml, env-file: [], ttl: 3d}
"""


def web(keys="", rest=""):
    return f"services:\n  web:\n    image: app\n    {keys}\n{rest}\n"


@pytest.fixture
def load(folder):
    """Return a function that writes the shared text and some overlays, and loads an environment."""
    for name in ("production.yaml", "staging.yaml", "preview.yaml", "staging.env"):
        folder.write(name, "")

    def load(
        name,
        text,
        *,
        head=DECLARATIONS,
        shell=None,
        stored=None,
        options=None,
        defaults=StackDefaults.V0_6,
        **overlays,
    ):
        for overlay, content in overlays.items():
            folder.write(f"{overlay}.yaml", content)
        settings = StackSettings(Defaults=defaults, IsNew=not stored, Environment=stored)
        return folder.load(
            head + text,
            shell,
            environment_name=name,
            fetch_settings=lambda _: settings,
            **options or {},
        )

    return load
