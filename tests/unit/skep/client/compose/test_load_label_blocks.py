"""An `x-skep` block becomes the labels that it stands for."""

from __future__ import annotations

import pytest

from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.load import LoadedStack, load_stack
from tests.manual.pages import example
from tests.unit.skep.client.compose.conftest import (
    Folder,
    compose_file,
    get_container,
    get_service,
    stack_file,
)


def get_labels(loaded: LoadedStack, name: str = "web") -> dict[str, str]:
    labels = get_service(loaded, name).Labels
    return {key.removeprefix("skep."): labels[key] for key in labels if key.startswith("skep.")}


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        ("rollout: {strategy: canary}", {"rollout.strategy": "canary"}),
        ("rollout.strategy: canary", {"rollout.strategy": "canary"}),
        ("skep.http.port: 80", {"http.port": "80"}),
        ("http.port: [80, 81]", {"http.port": "80,81"}),
        ("skep.http: {port: 80}", {"http.port": "80"}),
        ("rollout: {notify.format: json}", {"rollout.notify.format": "json"}),
        ("rollout: {steps: [10:5m, 50:pause, 100]}", {"rollout.steps": "10:5m,50:pause,100"}),
        ("rollout: {steps: [10: 5m, 100]}", {"rollout.steps": "10:5m,100"}),
        ("rollout: {steps: '10:5m,100'}", {"rollout.steps": "10:5m,100"}),
        ("rollout: {max-errors: off, bake: 0}", {"rollout.max-errors": "off", "rollout.bake": "0"}),
        ("rollout: {check: {api.up: up == 1}}", {"rollout.check.api.up": "up == 1"}),
        ("rebalance: true, stateful: False", {"rebalance": "auto", "stateful": "false"}),
        ("rebalance: on, dns.early: off", {"rebalance": "auto", "dns.early": "off"}),
        ("autoscale: {max: 010, cpu: 1.10}", {"autoscale.max": "010", "autoscale.cpu": "1.10"}),
        ("identity: {audience: 2030-01-31}", {"identity.audience": "2030-01-31"}),
        ("secrets: {env: {DB_URL: db}}", {"secrets.env.DB_URL": "db"}),
        (
            "schedule: '0 3 * * *', schedule.timezone: UTC",
            {"schedule": "0 3 * * *", "schedule.timezone": "UTC"},
        ),
        ("schedule: {timezone: UTC}", {"schedule.timezone": "UTC"}),
        (
            "http: {port: '${PORT}', host: ['${H:-a.test}']}",
            {"http.port": "80", "http.host": "a.test"},
        ),
        ("rollout: {bake: null}, http: null, x-note: 1", {}),
        ("", {}),
    ],
)
def test_block_becomes_labels(block: str, expected: dict[str, str], folder: Folder) -> None:
    loaded = folder.load(stack_file(f"x-skep: {{{block}}}"), {"PORT": "80"})

    assert (get_labels(loaded), loaded.warnings) == (expected, ())


def test_manuals_block_gives_the_same_stack_as_its_labels(folder: Folder) -> None:
    by_labels = folder.load_new(example("label-syntax.md", "labels"))
    by_block = folder.load_new(example("label-syntax.md", "block"))

    assert by_block == by_labels
    assert get_labels(by_block)["rollout.steps"] == "10:5m,50:5m,100"


def test_block_selects_the_same_dialect_as_labels(folder: Folder) -> None:
    folder.write("stack.yml", stack_file("x-skep: {stop-delay: 5s}"))
    settings = StackSettings(Defaults=StackDefaults.V0_4, IsNew=True)

    loaded = load_stack(
        ["stack.yml"], "shop", {}, cwd=folder.path, fetch_settings=lambda _: settings
    )

    assert loaded.project.Dialect == "stack"


def test_each_object_gets_its_labels_in_their_place(folder: Folder) -> None:
    loaded = folder.load(
        stack_file("volumes: ['data:/data']")
        + "volumes: {data: {x-skep: {volume: cache}}}\n"
        + "networks: {default: {x-skep: {overlay: {port: 4790}}}}\n"
        + "secrets: {key: {driver: generate, x-skep: {generate: hex, generate.length: 64}}}\n"
        + "configs: {page: {content: hi, labels: [a=b], x-skep: {expires: 2030-01-31}}}\n"
    )

    own = {"com.docker.stack.namespace": "shop"}
    assert get_container(loaded).Mounts[0].VolumeOptions.Labels == {"skep.volume": "cache", **own}
    assert loaded.spec.Networks[0].Options == {"skep.overlay.port": "4790"}
    assert loaded.spec.Secrets[0].Labels == {
        "skep.generate": "hex",
        "skep.generate.length": "64",
        **own,
    }
    assert loaded.spec.Configs[0].Labels == {"a": "b", "skep.expires": "2030-01-31", **own}


def test_block_adds_to_the_labels_that_other_keys_become(folder: Folder) -> None:
    keys = "x-skep: {depends_on: [other: started]}\n    depends_on: [db]\n  db: {image: db}"

    labels = get_labels(folder.load(stack_file(keys)))

    assert labels == {"depends_on": "other:started,db:started"}


@pytest.mark.parametrize(
    ("block", "message"),
    [
        ("rollout: {stratgy: x}", "rollout.stratgy: unknown key; did you mean strategy?"),
        ("rolout: {bake: 1m}", "rolout: unknown key; did you mean rollout?"),
        ("http: {}, steps: 1", "steps: unknown key; did you mean rollout.steps?"),
        ("http: {}, team: shop", "team: unknown key; see `skep help labels`"),
        ("http: {tls: true}", "http.tls: unknown key; see `skep help labels http`"),
        ("skep.statefull: true", "skep.statefull: unknown key; did you mean stateful?"),
        ("http: {}, cron: x", "cron: unknown key; did you mean schedule?"),
        (
            "schedule: {cron: x}",
            "schedule.cron: unknown key; write `schedule: VALUE`, and `schedule.missed` beside it",
        ),
        ("expires: 90d", "expires: Skep reads it only on a secret or config"),
        ("claim: data", "claim: Skep sets it itself"),
        ("rollout: canary", "rollout: must be a mapping, with keys such as strategy"),
        ("http.drain: [30s]", "http.drain: must be text, not a list"),
        (
            "http.port: hunter2",
            "http.port: invalid value: write a port from 1 to 65535, or several separated by "
            "commas",
        ),
        (
            "http: {port: 80}, http.port: 81",
            "http.port: differs from the same label in line 4: remove one",
        ),
    ],
)
def test_mistake_is_an_error_with_its_line(block: str, message: str, folder: Folder) -> None:
    error = folder.load_error(stack_file(f"x-skep: {{{block}}}"))

    assert error == f"compose.yaml:4: services.web.x-skep.{message}"


def test_same_label_may_have_another_spelling(folder: Folder) -> None:
    keys = "deploy: {labels: [skep.stateful=true]}\n    x-skep: {stateful: on, skep.stateful: 1}"

    assert get_labels(folder.load(stack_file(keys))) == {"stateful": "true"}


def test_use_of_a_volume_has_one_spelling_as_under_labels(folder: Folder) -> None:
    error = folder.load_error(stack_file() + "volumes: {data: {x-skep: {volume: Cache}}}\n")

    assert error.endswith("x-skep.volume: invalid value: write cache, remote, shared or member")


def test_same_label_with_another_value_is_an_error(folder: Folder) -> None:
    keys = "deploy: {labels: [skep.rebalance=%s]}\n    x-skep: {rebalance: true}"

    assert get_labels(folder.load(stack_file(keys % "auto"))) == {"rebalance": "auto"}
    assert folder.load_error(stack_file(keys % "off")) == (
        "compose.yaml:5: services.web.x-skep.rebalance: differs from the label skep.rebalance in "
        "compose.yaml:4: remove one of them"
    )


@pytest.mark.parametrize("shared", ["<<: *shared", "rollout: *rollout"])
def test_dotted_key_overrides_an_anchors_value(shared: str, folder: Folder) -> None:
    anchors = "x-skep: &shared\n  rollout: &rollout {strategy: canary, bake: 1m}\n"

    loaded = folder.load(anchors + stack_file(f"x-skep:\n      {shared}\n      rollout.bake: 2m"))

    assert get_labels(loaded) == {"rollout.strategy": "canary", "rollout.bake": "2m"}
    assert loaded.warnings == ()


_BASE = "x-skep: {stateful: false, rollout: {strategy: canary, check: {a: up}}}"
_BASE_LABELS = {"stateful": "false", "rollout.strategy": "canary", "rollout.check.a": "up"}


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        ("{rollout.strategy: rolling}", {**_BASE_LABELS, "rollout.strategy": "rolling"}),
        ("{rollout: {check: {b: up}}}", {**_BASE_LABELS, "rollout.check.b": "up"}),
        ("{rollout.check.a: !reset null}", {"stateful": "false", "rollout.strategy": "canary"}),
        ("{rollout: !reset null}", {"stateful": "false"}),
        ("{rollout: !override {bake: 1m}}", {"stateful": "false", "rollout.bake": "1m"}),
        ("!override {stateful: true}", {"stateful": "true"}),
        ("!reset null", {}),
    ],
)
def test_later_file_is_merged_label_by_label(
    block: str, expected: dict[str, str], folder: Folder
) -> None:
    folder.write("compose.override.yaml", stack_file(f"x-skep: {block}"))

    loaded = folder.load(stack_file(_BASE))

    assert (get_labels(loaded), loaded.warnings) == (expected, ())


def test_extending_service_inherits_the_block_and_leaves_its_base_alone(folder: Folder) -> None:
    child = "\n    deploy: {labels: {a: b}}\n  job: {extends: web, x-skep: {rollout.bake: 1m}}"

    loaded = folder.load(compose_file(_BASE + child))

    assert get_labels(loaded, "job") == {**_BASE_LABELS, "rollout.bake": "1m"}
    assert get_labels(loaded) == _BASE_LABELS


def test_included_file_has_its_own_variables(folder: Folder) -> None:
    folder.write("web/compose.yaml", stack_file("x-skep: {http.port: $PORT}"))
    folder.write("web/.env", "PORT=81")

    assert get_labels(folder.load("include: [web/compose.yaml]")) == {"http.port": "81"}


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        ("x-skep: {team: '${NO:?}'}", "x-skep.team: ignored: unknown key; see `skep help labels`"),
        (
            "x-skep: {canary: {steps: [10, 100]}}",
            "x-skep.canary: ignored: unknown key; did you mean rollout.steps?",
        ),
        (
            "x-skep: {canary: true}",
            "x-skep.canary: ignored: unknown key; did you mean rollout.strategy: canary?",
        ),
        ("x-skeb: {stateful: true}", "x-skeb: ignored: did you mean x-skep?"),
        ("x-Skp: {stateful: true}", "x-Skp: ignored: did you mean x-skep?"),
        ("x-skep: [a]", "x-skep: ignored: it is not a mapping of labels"),
        ("x-skep: true", "x-skep: ignored: it is not a mapping of labels"),
        (
            "healthcheck: {x-skep: {stateful: true}}",
            "healthcheck.x-skep: ignored here: put it directly in a service, secret, config, "
            "volume or network",
        ),
    ],
)
def test_other_uses_of_the_key_still_deploy(keys: str, warning: str, folder: Folder) -> None:
    loaded = folder.load(stack_file(keys))

    assert get_labels(loaded) == {}
    assert loaded.warnings == (f"compose.yaml:4: services.web.{warning}",)


def test_top_level_block_is_only_for_anchors(folder: Folder) -> None:
    with_anchor = folder.load("x-skep:\n  base: &base {user: app}\n" + stack_file("<<: *base"))
    without = folder.load("x-skep: {stateful: true}\n" + stack_file())

    assert (get_container(with_anchor).User, with_anchor.warnings) == ("app", ())
    assert get_labels(without) == {}
    assert without.warnings[0].startswith("compose.yaml:1: x-skep: ignored here: ")
