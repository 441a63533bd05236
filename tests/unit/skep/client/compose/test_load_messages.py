"""Errors and warnings name the file, line and key, quote no value, and enforce the limits."""

from __future__ import annotations

import contextlib
import io
import json
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from skep.client.compose.core.report import ComposeError
from skep.client.compose.load import load_stack
from tests.integration.compose.corpus import DIRECTORY
from tests.support.examples import scaled
from tests.unit.skep.client.compose.conftest import Folder, compose_file, stack_file


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("enviroment: []", "enviroment: unknown key; did you mean environment?"),
        ("deploy: {replicas: many}", "deploy.replicas: must be a whole number"),
        ("deploy: {mode: global, replicas: 1}", "deploy.mode: the mode global has no number"),
        ("stop_grace_period: 10", "stop_grace_period: must be a duration with a unit"),
        ("ports: [70000]", "ports[0]: a port must be a number up to 65535"),
        ("ports: [1-2:1-3]", "ports[0]: the two ranges of ports differ in length"),
        ("ports: ['localhost:1:1']", "ports[0]: the host's address must be an IP address"),
        ("ports: 80", "ports: must be a list"),
        ("volumes: [data:/a]", "volumes[0]: data is not defined under the top-level key volumes"),
        ("volumes: [d:/a]", "volumes[0]: a single letter stands for a Windows drive"),
        ("volumes: ['./a:/a:r0']", "volumes[0]: an option is unknown"),
        ("volumes: [{target: /a}]", "volumes[0]: lacks the key type"),
        ("volumes: [~/a:/a]", "volumes[0]: cannot expand ~"),
        ("secrets: [key]", "secrets[0]: key is not defined under the top-level key secrets"),
        ("networks: [back]", "networks[0]: back is not defined"),
        ("environment: [A: b]", "environment[0]: must be text, not a mapping"),
        ("command: a 'b", "command: a quote is not closed"),
        ("command: a && b", "command: no shell runs this command"),
        ("user: ${A:?choose a user}", "user: the variable A is required: choose a user"),
        ("user: ${A", "user: invalid variable"),
        ("user: ${A:-b", "user: a variable lacks its closing brace"),
        ("env_file: a.env", "env_file: cannot read a.env: No such file or directory"),
        ("depends_on: [db]", "depends_on[0]: there is no service db"),
        ("depends_on: [web]", "depends_on: these services depend on one another: web -> web"),
        ("extends: web", "extends: forms a cycle"),
        ("extends: wbe", "extends: compose.yaml has no service wbe; did you mean web?"),
        ("scale: 1\n    deploy: {replicas: 2}", "scale: differs from deploy.replicas"),
        ("memswap_limit: 1g", "memswap_limit: needs a mem_limit"),
        ("pid: service:db", "pid: not supported: a task has its own namespaces"),
        ("devices: [fuse]", "devices[0]: must be /dev/NAME"),
        ("gpus: [{count: 1}, {count: 2}]", "gpus[1]: a service has only one request for GPUs"),
        ("gpus: [{count: 1, device_ids: [a]}]", "gpus[0].count: cannot be combined"),
        ("tmpfs: /a:uid=1", "tmpfs: a service's tmpfs has only the options"),
    ],
)
def test_invalid_key_is_named_with_its_file_and_line(
    folder: Folder, keys: str, expected: str
) -> None:
    assert folder.load_error(compose_file(keys)).startswith(
        f"compose.yaml:4: services.web.{expected}"
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "compose.yaml: there are no services to deploy"),
        ("- a", "compose.yaml: is not a compose file"),
        ("services:\n\tweb: {}", "compose.yaml:2: YAML does not allow tabs for indentation"),
        ("```yaml", "compose.yaml:1: this is the fence of a Markdown block"),
        (stack_file("\xa0user: a"), "compose.yaml:4: the indentation has a no-break space"),
        (stack_file("image: b"), "compose.yaml:4: image: duplicate key: it is also in line 3"),
        (stack_file("user: 'a"), "compose.yaml:5: invalid YAML: found unexpected end of stream"),
        (stack_file("user: \x1b"), "compose.yaml:4: YAML does not allow the character U+001B"),
        (stack_file("user: !!python/name:a"), "compose.yaml:4: unknown tag"),
        (stack_file("user: {{.Node.ID}}"), "compose.yaml:4: a key must be text"),
        (stack_file("<<: a"), "compose.yaml:4: <<: must be a mapping"),
        ("a: &a [*a]", "compose.yaml:1: no anchor above has this name"),
        (stack_file("user: ä").encode("cp1252"), "compose.yaml:4: the text is not valid UTF-8"),
        ("services: {web: {tty: true}}", "compose.yaml:1: services.web: needs an image"),
        ("include: [compose.yaml]", "compose.yaml:1: include[0]: forms a cycle"),
        (stack_file() + "secrets: {a: {}}", "compose.yaml:5: secrets.a: needs a source"),
        (
            stack_file() + "secrets: {a: {environment: KEY}}",
            "compose.yaml:5: secrets.a.environment: the variable KEY is not set",
        ),
        (stack_file("network_mode: none"), "compose.yaml:4: services.web.network_mode: not supp"),
    ],
)
def test_invalid_file_is_refused(folder: Folder, text: str | bytes, expected: str) -> None:
    assert folder.load_error(text).startswith(expected)


def test_all_errors_are_listed_with_the_warnings_that_may_explain_them(folder: Folder) -> None:
    message = folder.load_error(stack_file("tty: $TTY\n    init: 2"))

    assert message.splitlines() == [
        "compose.yaml:4: services.web.tty: must be true or false",
        "compose.yaml:5: services.web.init: must be true or false",
        "warning: compose.yaml:4: services.web.tty: the variable TTY is not set, and is replaced "
        "with nothing",
    ]


def test_key_that_docker_ignores_is_only_a_warning_in_its_dialect(folder: Folder) -> None:
    assert folder.load(stack_file("privileged: true")).warnings == (
        "compose.yaml:4: services.web.privileged: ignored, as with docker stack deploy; "
        "a top-level `name:` selects Compose's rules",
    )


def test_unsupported_key_that_a_later_file_turns_off_is_not_reported(folder: Folder) -> None:
    folder.write("compose.override.yaml", stack_file("pid: private\n    build: !reset"))

    assert folder.load(compose_file("pid: service:db\n    build: .")).warnings == ()


def test_no_break_space_is_named(folder: Folder) -> None:
    assert "line 1 has a no-break space" in folder.load_error("name:\xa0shop\nservices: {}")
    assert "no-break space" in folder.load(stack_file("command: a\xa0b")).warnings[0]


def test_variable_that_is_not_utf_8_is_refused(folder: Folder) -> None:
    assert "not valid UTF-8" in folder.load_error(stack_file("user: $A"), {"A": "\udcff"})


def test_anchor_with_many_aliases_is_reported_once(folder: Folder) -> None:
    loaded = folder.load(
        "services:\n  a: &a {image: app, external_links: [c], domainname: a}\n  b: *a"
    )

    assert len(loaded.warnings) == 2


def test_port_that_is_lost_in_dockers_merge_is_reported(folder: Folder) -> None:
    folder.write("compose.override.yaml", stack_file())

    (warning,) = folder.load(stack_file("ports: [53:53, 53:53/udp]")).warnings

    assert warning.startswith("compose.yaml:4: services.web.ports: the merge of the files keeps")


@pytest.mark.parametrize(
    ("keys", "dotenv"),
    [
        ("environment: {A: 'hunter2}", ""),
        ("environment: {A: *hunter2}", ""),
        ("environment: {A: !hunter2 }", ""),
        ("environment: {A: a$hunter2}", ""),
        ("environment: {A: a$HUNTER2}", ""),
        ("environment: {A: '${hunter2'}", ""),
        ("environment: {A=hunter2}", ""),
        ("environment: [A: hunter2]", ""),
        ("command: a '$A", "A=hunter2"),
        ("ports: [$A]", "A=hunter2"),
        ("deploy: {replicas: $A, mode: $A}", "A=hunter2"),
        ("user: ${B:?$A}", "A=hunter2"),
        ("", "A='hunter2"),
        ("", "A='a'hunter2"),
        ("", "A hunter2"),
        ("env_file: .env", "A='hunter2'"),
    ],
)
def test_no_message_has_a_secret(folder: Folder, keys: str, dotenv: str) -> None:
    folder.write(".env", dotenv)
    try:
        messages = "\n".join(folder.load(stack_file(keys)).warnings)
    except ComposeError as error:
        messages = error.message

    assert messages
    assert "hunter2" not in messages.lower()


_ALIASES = "x-0: &0 a\n" + "".join(f"x-{n + 1}: &{n + 1} [*{n}, *{n}]\n" for n in range(60))
_DOUBLING = "A0=a\n" + "".join(f"A{n + 1}=$A{n}$A{n}\n" for n in range(60))
_EXTENDS = "".join(f"  s{n}: {{extends: s{n + 1}}}\n" for n in range(30))


@pytest.mark.parametrize(
    ("text", "dotenv", "expected"),
    [
        pytest.param("#" * (2 << 20) + "\n", "", "larger than 2 MiB", id="size"),
        pytest.param("[" * 100_000, "", "more than 50 levels deep", id="depth"),
        pytest.param(_ALIASES, "", "more than 200,000 values", id="aliases"),
        pytest.param(stack_file(), _DOUBLING, "more than 200,000 values", id="variables"),
        pytest.param(stack_file("user: " + "${A:-" * 999), "", "20 levels deep", id="defaults"),
        pytest.param(f"services:\n{_EXTENDS}", "", "20 levels deep", id="extends"),
    ],
)
def test_input_past_a_limit_is_refused(
    folder: Folder, text: str, dotenv: str, expected: str
) -> None:
    folder.write(".env", dotenv)

    assert expected in folder.load_error(text)


_ALL_KEYS = (DIRECTORY / "keys/honoured.yaml").read_text()
_ODD_VALUES = [
    None,
    "",
    "a",
    "$",
    "a:b",
    "\0",
    -1,
    0,
    1e99,
    True,
    [],
    [None],
    [[]],
    {},
    {"a": None},
]


def _list_places(value: Any) -> list[tuple[Any, Any]]:
    keys = range(len(value)) if isinstance(value, list) else value if type(value) is dict else ()
    return [place for key in keys for place in [(value, key), *_list_places(value[key])]]


@pytest.mark.slow
@settings(max_examples=scaled(100), deadline=None)
@given(st.data())
def test_any_value_at_any_key_is_read_or_refused(data: st.DataObject) -> None:
    document = yaml.load(_ALL_KEYS, yaml.CSafeLoader)
    places = _list_places(document)
    parent, key = places[data.draw(st.integers(0, len(places) - 1))]
    parent[key] = data.draw(st.sampled_from(_ODD_VALUES))
    stdin = io.BytesIO(json.dumps(document).encode())

    with contextlib.suppress(ComposeError):
        loaded = load_stack(["-", "-"], "a", {"TAG": "1"}, cwd=DIRECTORY / "keys", stdin=stdin)
        assert loaded.spec.Services
