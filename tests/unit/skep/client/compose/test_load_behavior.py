"""The dialect, names, texts and life cycle of a stack with the defaults 0.4.0."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.services.core.containers import check_container
from manager.state.core.names import check_dns_name, check_file_name
from skep.api.container_templates import SAMPLE_CONTEXT, build_expander, expand_container
from skep.api.templates.limits import Budget
from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.core.report import ComposeError
from skep.client.compose.core.service_spec import START_PERIOD_NS, escape_literal_braces
from skep.client.compose.load import LoadedStack, load_stack
from tests.unit.skep.client.compose.conftest import Folder, get_container, get_service, stack_file

_ENV_FILE = "env_file: .env\n    "
_PLACED = "deploy: {placement: {constraints: [node.role == worker]}}\n    "
_BY_COMPOSE, _BY_DOCKER = ["A=b"], ["A=b # comment"]


@pytest.fixture(autouse=True)
def _dotenv(folder: Folder) -> None:
    folder.write(".env", "A=b # comment\n")


def _load_named(folder: Folder, keys: str, settings: StackSettings | None = None) -> LoadedStack:
    """Load a file as with `-c stack.yml`, by default for a new stack."""
    folder.write("stack.yml", stack_file(_ENV_FILE + keys))
    settings = settings or StackSettings(Defaults=StackDefaults.V0_4, IsNew=True)
    return load_stack(["stack.yml"], "shop", {}, cwd=folder.path, fetch_settings=lambda _: settings)


def _settings_after(loaded: LoadedStack) -> StackSettings:
    return StackSettings(Defaults=StackDefaults.V0_4, Project=loaded.project)


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("", _BY_COMPOSE),
        ("deploy: {replicas: 2}", _BY_COMPOSE),
        (f"{_PLACED}container_name: app", _BY_COMPOSE),
        (_PLACED, _BY_DOCKER),
    ],
)
def test_new_stack_has_composes_rules_unless_its_file_is_for_a_swarm(
    folder: Folder, keys: str, expected: list[str]
) -> None:
    assert get_container(_load_named(folder, keys)).Env == expected


def test_file_that_is_found_without_a_flag_has_composes_rules(folder: Folder) -> None:
    assert get_container(folder.load_new(stack_file(_ENV_FILE + _PLACED))).Env == _BY_COMPOSE


@pytest.mark.parametrize(
    ("first", "second"), [("", _PLACED), ("mem_limit: 9m", _PLACED), (_PLACED, "mem_limit: 9m")]
)
def test_dialect_stays_when_keys_change(folder: Folder, first: str, second: str) -> None:
    deployed = _load_named(folder, first)

    loaded = _load_named(folder, second, _settings_after(deployed))

    assert get_container(loaded).Env == get_container(deployed).Env
    assert (loaded.project, loaded.hazards) == (deployed.project, ())


def test_key_of_compose_is_still_refused_under_dockers_stored_rules(folder: Folder) -> None:
    settings = _settings_after(_load_named(folder, _PLACED))

    with pytest.raises(ComposeError, match="volumes_from: not supported"):
        _load_named(folder, "volumes_from: [db]", settings)


def test_name_changes_the_dialect_with_a_hazard(folder: Folder) -> None:
    loaded = _load_named(folder, "\nname: shop", _settings_after(_load_named(folder, _PLACED)))

    assert get_container(loaded).Env == _BY_COMPOSE
    assert [hazard.Kind for hazard in loaded.hazards] == ["file"]


def test_stack_that_is_switched_to_the_new_defaults_keeps_its_values(folder: Folder) -> None:
    loaded = _load_named(folder, "", StackSettings(Defaults=StackDefaults.V0_4))

    assert (get_container(loaded).Env, loaded.project.Dialect) == (_BY_DOCKER, "stack")


def test_file_that_only_docker_accepts_still_deploys_with_a_hazard(folder: Folder) -> None:
    loaded = _load_named(folder, "mac_address: 02:00:00:00:00:01")

    assert "mac_address: not supported" in loaded.hazards[0].Message


def test_container_name_and_links_become_aliases_on_shared_networks(folder: Folder) -> None:
    loaded = folder.load_new(
        stack_file("links: [db, 'db:database']\n    expose: [80]")
        + "  db: {image: db, container_name: shop-db, networks: [default, back]}\n"
        + "networks: {back: {driver: bridge}}"
    )

    assert {n.Target: n.Aliases for n in get_service(loaded, "db").TaskTemplate.Networks} == {
        "shop_back": ["shop-db", "db"],
        "shop_default": ["shop-db", "database", "db"],
    }
    assert loaded.warnings == ()


def test_generated_container_name_is_an_alias_on_the_stacks_own_networks(folder: Folder) -> None:
    text = stack_file("networks: [default, edge]") + "networks: {edge: {external: true}}"

    networks = get_service(folder.load_new(text)).TaskTemplate.Networks

    assert {n.Target: n.Aliases for n in networks} == {
        "shop_default": ["shop-web-1", "web"],
        "edge": ["web"],
    }


def test_link_cannot_take_the_name_of_another_service(folder: Folder) -> None:
    with pytest.raises(ComposeError, match="db would name both db and pg"):
        folder.load_new(stack_file("links: ['pg:db']") + "  db: {image: a}\n  pg: {image: a}")


def test_names_of_compose_become_valid_and_distinct(folder: Folder) -> None:
    keys = ["meet.example", "meet-example", "Meet-Example", "_x_", "n" * 70, "n" * 71]
    listed, defined = ", ".join(keys), ", ".join(f"{key}: " for key in keys)
    text = stack_file(f"networks: [{listed}]\n    depends_on: [my.db]\n    configs: [c_]")
    text += f"  my.db: {{image: db}}\nnetworks: {{{defined}}}\nconfigs: {{c_: {{content: a}}}}"

    loaded = folder.load_new(text)

    spec, web = loaded.spec, get_service(loaded)
    names = [item.Name for item in (*spec.Networks, *spec.Services)]
    for name in names:
        check_dns_name(name)
    check_file_name(spec.Configs[0].Name)
    assert len({name.lower() for name in names}) == len(keys) + 3
    assert {network.Target for network in web.TaskTemplate.Networks} < {*names}
    assert f"shop_{web.Labels['skep.depends_on']}" == f"{spec.Services[0].Name}:started"
    assert spec.Services[0].TaskTemplate.Networks[0].Aliases == ["shop-my.db-1", "my.db"]
    assert get_container(loaded).Configs[0].File.Name == "c_"


def test_last_mount_of_a_target_wins(folder: Folder) -> None:
    loaded = folder.load_new(
        stack_file("volumes: [/a:/data, /b:/data/, /dev/shm:/dev/shm]\n    shm_size: 1g")
    )

    mounts = [(mount.Source, mount.Target) for mount in get_container(loaded).Mounts]
    assert mounts == [("/b", "/data"), ("/dev/shm", "/dev/shm")]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("gw/{{ .GatewayID }}/up", None),
        ("{{{a}}} {{ unclosed {", None),
        ('{{ if .Values.Task.ID }}{{ "x" }}{{ end }}', None),
        ('{"a":{"b":1}}', None),
        ("{{.Task.Slot}}-{{.Name}}", "1-{{.Name}}"),
        ("{{{.Task.Slot}}}", "{1}"),
        ('{{if eq .Task.Slot "1"}}first{{end}}', "first"),
        ('{{"{{.Name}}"}}', "{{.Name}}"),
    ],
)
def test_braces_stay_text_unless_they_name_a_placeholder(text: str, expected: str | None) -> None:
    assert build_expander(SAMPLE_CONTEXT, Budget())(escape_literal_braces(text)) == (
        expected or text
    )


@given(st.lists(st.sampled_from(["{", "}", "{{", "}}", ".A", " ", "-", "\\", "\n"])).map("".join))
def test_any_text_without_placeholders_survives(text: str) -> None:
    assert build_expander(SAMPLE_CONTEXT, Budget())(escape_literal_braces(text)) == text


def test_braces_are_protected_in_every_template_of_a_container(folder: Folder) -> None:
    text = stack_file("environment: ['A={{a}}']\n    volumes: ['/{{a}}:/{{b}}', 'vol:/v']")
    text += "volumes: {vol: {labels: {a: '{{a}}'}, driver_opts: {o: '{{b}}'}}}"
    container = get_container(folder.load_new(text))

    check_container(container)
    expanded = expand_container(container, SAMPLE_CONTEXT, Budget())
    bind, volume = expanded.Mounts
    assert (expanded.Env, bind.Source, bind.Target) == (["A={{a}}"], "/{{a}}", "/{{b}}")
    assert volume.VolumeOptions.DriverConfig.Options == {"o": "{{b}}"}


@pytest.mark.parametrize(
    ("keys", "condition", "may_exit"),
    [
        ("", "on-failure", True),
        ("restart: 'no'", "none", True),
        ("restart: unless-stopped", "any", False),
        ("deploy: {restart_policy: {condition: always}}", "any", False),
        ("deploy: {restart_policy: {condition: unless-stopped}}", "any", False),
        ("ports: ['80:80']", None, False),
        ("deploy: {labels: {skep.http.port: '80'}}", None, False),
        ("deploy: {mode: replicated-job}", None, False),
    ],
)
def test_only_a_service_that_is_no_server_may_end(
    folder: Folder, keys: str, condition: str | None, *, may_exit: bool
) -> None:
    service = get_service(folder.load_new(stack_file(keys)))

    policy = service.TaskTemplate.RestartPolicy
    assert (policy and policy.Condition, "skep.may-exit" in service.Labels) == (condition, may_exit)


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("", (START_PERIOD_NS, 0)),
        ("healthcheck: {test: a, interval: 2s}", (START_PERIOD_NS, 2 * 10**9)),
        ("healthcheck: {test: a, start_period: 9s}", (9 * 10**9, 0)),
        ("healthcheck: {test: a, start_period: 0s}", (0, 0)),
        ("healthcheck: {disable: true}", (0, 0)),
    ],
)
def test_health_check_without_a_start_period_gets_one(
    folder: Folder, keys: str, expected: tuple[int, int]
) -> None:
    check = get_container(folder.load_new(stack_file(keys))).Healthcheck

    assert (check.StartPeriod or 0, check.StartInterval or 0) == expected


def test_optional_variable_that_is_unset_gets_no_warning(folder: Folder) -> None:
    text = stack_file("environment: [OPTION]")

    assert folder.load_new(text).warnings == ()
    assert len(folder.load(text).warnings) == 1
