"""Declare a project's environments, and resolve their targets."""

from __future__ import annotations

import json

from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES, load_command
from skep.client.commands.project.targets import resolve_target
from skep.client.docker_config import get_context_dirs

PLAIN = """\
name: shop
services:
  web:
    image: ${IMAGE:-v1}
    environment: {STAGE: "${SKEP_ENV:-none}"}
    deploy: {replicas: 2}
    x-skep: {rollout: {strategy: canary, steps: ["50:pause", 100], bake: 1s}}
"""
DECLARED = f"""{PLAIN}x-skep:
  environments:
    production: {{stack: shop}}
    staging:
    remote: {{context: far}}
    pr-*:
    copy-*: {{ttl: 1d, data-from: staging}}
"""
DEPLOY = "deploy --resolve-image=never"


def write_context(docker_config, name, address):
    directory, _ = get_context_dirs(docker_config, name)
    directory.mkdir(parents=True)
    (directory / "meta.json").write_text(json.dumps({"Endpoints": {"docker": {"Host": address}}}))


def resolve(line: str) -> str:
    entry = ENTRIES["exec"]
    args = CommandParser(entry, load_command(entry)).parse_words(line.split())
    with resolve_target(args, args.target, may_be_container=True) as target:
        return target
