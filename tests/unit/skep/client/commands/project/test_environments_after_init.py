"""After `skep init --write`, the plan of a real project passes in every environment."""

import re
from pathlib import Path

import pytest
import yaml

TESTS = Path(__file__).parents[5]
APPLICATIONS = sorted(TESTS.glob("apps/*/compose.yaml"))
# Gluetun's services share a network namespace, for which no plan has a remedy.
PROJECTS = sorted(path for path in TESTS.glob("data/projects/*.yaml") if path.stem != "gluetun")
RESET = "!reset null"
ENVIRONMENTS = """
name: shop
x-skep:
  environments:
    production: {stack: shop, overlay: live.yaml, env-file: .env}
    staging: {overlay: staging.yaml, env-file: .env}
    pr-*: {overlay: previews.yaml, ttl: 1d, env-file: .env}
"""
VARIABLES = {"HUB": "docker.io/library", "TAG": "1", "VERSION": "1"}


def format_services(model, *, is_production=False):
    """Return an overlay that suits the simulated nodes, and shares nothing with production."""
    lines = ["services:"]
    for name, service in model["services"].items():
        keys = dict.fromkeys(service.keys() & {"build", "platform", "mem_reservation"}, RESET)
        keys |= {"image": "built"} if "build" in service else {}
        if not is_production:
            mounts = service.get("volumes", ())
            named = [m for m in mounts if str(m).partition(":")[0] in model.get("volumes", ())]
            keys |= dict.fromkeys(("ports", "env_file", "labels", "network_mode"), RESET)
            keys |= {"volumes": f"!override {named}"}
        lines.append(f"  {name}: {{{', '.join(f'{k}: {v}' for k, v in keys.items())}}}")
    networks = () if is_production else model.get("networks", ())
    lines.append(f"networks: {{{', '.join(f'{key}: {{ipam: {RESET}}}' for key in networks)}}}")
    return "\n".join([*lines, ""])


def write_project(source):
    """Write a project's files, with any remedy that it needs, and declare its environments."""
    text, _, notes = source.read_text().partition("\n---\n")
    notes = yaml.safe_load(notes) or {}
    for old, new in notes.get("remedy", {}).items():
        text = text.replace(old, new)
    model = yaml.safe_load(text)
    secrets = {k: v["file"] for k, v in model.get("secrets", {}).items() if "file" in v}
    files = {
        ".env": "",
        **dict.fromkeys(secrets.values(), "PASSWORD=hush"),
        **notes.get("files", {}),
        "compose.yaml": re.sub(r"^name: .*", "", text, flags=re.MULTILINE) + ENVIRONMENTS,
        "live.yaml": format_services(model, is_production=True),
    }
    for name in ("staging", "previews"):
        own = ", ".join(f"{key}: {{file: {name}/{key}}}" for key in secrets)
        files[f"{name}.yaml"] = f"{format_services(model)}secrets: {{{own}}}\n"
        files |= {f"{name}/{key}": f"PASSWORD={name}" for key in secrets}
    for path, content in files.items():
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(content)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "source", [*APPLICATIONS, *PROJECTS], ids=lambda path: str(path.relative_to(TESTS))
)
def test_each_environment_has_a_plan_after_init(project, monkeypatch, source):
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    Path("../repository").write_text("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=hush\n")
    project.skep("secret create backups ../repository")
    project.skep("cluster label skep.backup.repository=backups")
    write_project(source)

    project.skep("init --write")
    project.skep("init --write --env production")

    for environment in ("production", "staging", "pr-1"):
        project.skep(f"plan --resolve-image=never --env {environment}")
