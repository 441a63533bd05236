"""A marker in each key with free text reaches no plan, comment or log."""

import json
from contextlib import suppress
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from skep.api.labels.registry import LABELS
from skep.api.labels.row import LabelScope
from skep.api.private_texts import is_public, list_fields
from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.core import service_schema
from skep.client.compose.core.report import ComposeError
from skep.client.compose.load import load_stack
from skep.client.main import main
from tests.unit.manager.stacks.harness import BROKEN

MARKER = "marker4711"
COMPOSE = """
services:
  web:
    image: IMAGE
    entrypoint: [MARKER]
    command: [MARKER]
    environment: {LITERAL: MARKER, FROM_SHELL: $FROM_SHELL, FROM_DOTENV: $FROM_DOTENV}
    env_file: web.env
    labels: {team: MARKER}
    healthcheck: {test: MARKER}
    dns_opt: [MARKER]
    sysctls: {kernel.domainname: MARKER}
    logging: {driver: json-file, options: {tag: MARKER}}
    networks: {default: {driver_opts: {key: MARKER}}}
    secrets: [key]
    configs: [page]
    volumes: ["files:/files", "remote:/remote"]
    deploy:
      labels:
        team: MARKER
        skep.http.port: 80
        skep.http.response-header.X-Key: MARKER
        skep.http.maintenance.text: MARKER
        skep.notify: http://receiver/MARKER
        skep.move.flush: MARKER
volumes:
  files: {labels: {team: MARKER}}
  remote: {driver_opts: {type: nfs, o: "addr=nas,key=MARKER", device: ":/MARKER"}}
networks:
  default: {labels: {team: MARKER}, driver_opts: {key: MARKER}}
secrets:
  key: {file: web.env, labels: {team: MARKER}}
configs:
  page: {content: MARKER, labels: {team: MARKER}}
"""
FLAGS = "--resolve-image=never --all-notes --markdown=comment.md"


@pytest.fixture
def write_release(monkeypatch):
    def write(image):
        marker = f"{MARKER}{image}"
        Path("compose.yaml").write_text(COMPOSE.replace("MARKER", marker).replace("IMAGE", image))
        Path(".env").write_text(f"FROM_DOTENV={marker}")
        Path("web.env").write_text(f"FROM_FILE={marker}")
        monkeypatch.setenv("FROM_SHELL", marker)

    return write


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", ["0.6.0", "0.3.0"])
def test_marker_is_in_no_output_comment_or_log(shop, project, write_release, defaults):
    shop.crashing_images.add(f"{BROKEN}:latest")
    texts = []
    with capture_logs() as events:
        for image, exit_code in (("v1", 0), ("v2", 0), (BROKEN, 1)):
            write_release(image)
            for command in ("plan", "plan --format=json", "deploy"):
                line = f"{command} {FLAGS} --defaults={defaults}"
                texts.append(project.skep(line, exit_code if command == "deploy" else 0))
                texts.append(Path("comment.md").read_text())
        texts += [project.skep(line) for line in ("rollback --dry-run", "rollback")]

    lines = "\n".join([*texts, *map(repr, events)]).splitlines()
    assert events
    assert any("LITERAL: (hidden) -> (hidden)" in line for line in lines)
    assert [line for line in lines if MARKER in line] == []


def test_show_values_applies_to_the_plan_but_not_to_its_comment(project, write_release):
    write_release("v1")
    project.skep(f"deploy {FLAGS}")
    write_release("v2")

    output = project.skep(f"plan {FLAGS} --show-values --format=json")

    plan = json.loads(output[output.index('{"') :])
    assert f"{MARKER}v2" in {field["New"] for c in plan["Changes"] for field in c["Fields"]}
    assert MARKER not in Path("comment.md").read_text()


def test_only_keys_with_names_addresses_and_paths_are_public():
    settings = StackSettings(Defaults=max(StackDefaults), IsNew=True)
    shown, hidden = set(), set()
    for key in (*service_schema._STACK_KEYS, *service_schema._COMPOSE_KEYS):
        for value in (MARKER, [MARKER], {"key": MARKER}):
            document = {"name": "shop", "services": {"web": {"image": "v1", key: value}}}
            Path("compose.yaml").write_text(json.dumps(document))
            with suppress(ComposeError):
                loaded = load_stack([], None, {}, cwd=Path.cwd(), fetch_settings=lambda _: settings)
                fields = list_fields(loaded.spec.Services)
                for field in (field for field in fields if MARKER in field.New.lower()):
                    (shown if is_public(field.Path, field.New) else hidden).add(key)

    assert hidden >= {"command", "entrypoint", "environment", "labels", "sysctls", "dns_opt"}
    assert shown == {
        *("image", "platform", "hostname", "container_name", "user", "group_add", "stop_signal"),
        *("cap_add", "cap_drop", "isolation", "dns", "dns_search", "extra_hosts"),
        *("working_dir", "volumes", "tmpfs"),
    }


def write_labels(scope, labels):
    """Write a compose file with labels on the kind of object that `scope` names."""
    web = {"image": "v1"}
    document = {"services": {"web": web}}
    match scope:
        case LabelScope.SERVICE:
            needs = {"skep.http.port": 80, "skep.http.host": "shop.test", "skep.rollout": "canary"}
            web["deploy"] = {"labels": needs | labels}
        case LabelScope.VOLUME:
            web["volumes"], document["volumes"] = ["rows:/rows"], {"rows": {"labels": labels}}
        case LabelScope.SECRET:
            secret = {"driver": "vault", "labels": {"skep.vault.path": "secret/data/key"} | labels}
            web["secrets"], document["secrets"] = ["key"], {"key": secret}
        case _:
            pytest.fail(f"add {scope.name} to this function")
    Path("compose.yaml").write_text(json.dumps(document))


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("label", "scope"),
    [
        pytest.param(row.name, scope, id=row.name)
        for row in LABELS.values()
        for scope in row.scopes
        if not row.has_public_values and scope not in (LabelScope.SWARM, LabelScope.NODE)
    ],
)
def test_plan_shows_no_private_label_whether_valid_or_not(project, capsys, label, scope):
    Path("compose.yaml").write_text("services: {web: {image: v1}}")
    project.skep("deploy --resolve-image=never")

    for text in (f"http://receiver/{MARKER}", f"a={MARKER}", f"{MARKER} (["):
        write_labels(scope, {label: text})
        main(f"plan {FLAGS} --format=json".split())

        output = "".join(capsys.readouterr()) + Path("comment.md").read_text()
        assert MARKER not in output
        assert label.removeprefix("skep.") in output or scope is LabelScope.SECRET  # only created
