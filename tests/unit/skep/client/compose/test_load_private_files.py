"""The files with credentials that a build's context leaves out."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.builds.source import read_source

COMPOSE = """name: shop
include: [{path: other.yaml, env_file: included.env}]
services:
  web: {build: ., secrets: [password], env_file: [web.env]}
  tool: {image: tool, profiles: [tools], secrets: [tool]}
secrets:
  password: {file: production}
  tool: {file: inactive}
  a: {command: [sh, -c, "tr -d x <'piped file'|head"]}
  b: {command: python manage.py --file=option}
"""
OVERRIDE = "services: {web: {env_file: !reset []}}\nsecrets: {password: {file: staging}}"
SECRETS = {"production", "staging", "inactive", "included"}
VALUES = {".env", "staging.env", "web.env", "included.env", "piped file", "option"}


def read(folder, defaults=StackDefaults.V0_5, copy="", ignore=""):
    names = {*SECRETS, *VALUES, "manage.py"}
    for name in names:
        folder.write(name, "A=1")
    folder.write("compose.override.yaml", OVERRIDE)
    folder.write("other.yaml", "secrets: {other: {file: included}}")
    folder.write("Dockerfile", f"FROM busybox\nCOPY . .\n{copy}")
    folder.write(".dockerignore", ignore)
    settings = StackSettings(Defaults=defaults, IsNew=True)
    loaded = folder.load(COMPOSE, env_files=["staging.env"], fetch_settings=lambda _: settings)
    source = read_source(loaded.builds["shop_web"].definition)
    return names & {entry.Path.decode() for entry in source.contexts[0].Entries}, source.warnings


@pytest.mark.parametrize(
    ("defaults", "kept"), [(StackDefaults.V0_5, ()), (StackDefaults.V0_4, VALUES)]
)
def test_private_files_of_every_compose_file_are_left_out_or_named(folder, defaults, kept):
    sent, warnings = read(folder, defaults)

    assert sent == {"manage.py", *kept}
    assert len(warnings) == len(SECRETS | VALUES)


def test_named_env_file_is_sent_but_never_a_secret(folder):
    sent, _ = read(folder, copy="COPY * web.env production /", ignore="!.env\n!staging")

    assert sent == {"manage.py", ".env", "web.env"}
