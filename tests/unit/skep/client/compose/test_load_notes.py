"""The reader shows each of its guesses, unless the file declares the answer."""

from __future__ import annotations

import pytest

from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.load import LoadedStack
from tests.unit.skep.client.compose.conftest import Folder, compose_file

SOCKET = "volumes: ['/var/run/docker.sock:/tmp/docker.sock:ro']"
MANAGER = "deploy: {placement: {constraints: [node.role == manager]}}"
BOTH = ["shop_db", "shop_web"]


def load(
    folder: Folder, web: str, db: str = "", defaults: StackDefaults = StackDefaults.V0_5
) -> LoadedStack:
    text = f"services:\n  web: {{image: app, {web}}}\n  db: {{image: db, restart: 'no', {db}}}"
    return folder.load(text, fetch_settings=lambda _: StackSettings(Defaults=defaults, IsNew=True))


def list_messages(loaded: LoadedStack, kind: str) -> list[str]:
    return [note.Message for note in loaded.notes if note.Kind == kind]


def list_members(loaded: LoadedStack) -> list[str]:
    return [s.Name for s in loaded.spec.Services if s.Labels.get("skep.same-node") == "true"]


def test_notes_name_the_files_and_are_equal_in_another_checkout(folder: Folder) -> None:
    results = []
    for name, comment in (("first", ""), ("second", "# moves each line\n")):
        clone = Folder(folder.path / name)
        for path in (".env", "web.env", "conf/a"):
            clone.write(path, "A=1")
        clone.write("compose.override.yaml", compose_file("volumes: [./conf:/conf]"))
        results.append(clone.load_new(comment + compose_file("env_file: web.env")))

    assert results[0].notes == results[1].notes
    assert list_messages(results[0], "files") == [
        "read from .env, compose.override.yaml, compose.yaml, web.env by Compose's rules"
    ]


@pytest.mark.parametrize(
    ("kind", "guessed", "declared"),
    [
        ("restart", "", "restart: always"),
        ("health", "healthcheck: {test: ok}", "healthcheck: {test: ok, start_period: 9s}"),
        ("links", "links: [db]", "links: [db], depends_on: [db]"),
        ("names", "scale: 2", "scale: 2, deploy: {endpoint_mode: vip}"),
        ("settings", "volumes: [./a.key:/a]", "volumes: [./a.key:/a:rw]"),
        ("secret", "volumes: [./a.key:/a:ro]", ""),
        ("folder", "volumes: [./none:/a:ro]", "volumes: [./none:/a:ro, ./none:/b]"),
        ("socket", SOCKET, f"{SOCKET}, x-skep: {{same-node: true}}"),
    ],
)
def test_declaration_ends_a_note(folder: Folder, kind: str, guessed: str, declared: str) -> None:
    folder.write("a.key", "text")

    assert len(list_messages(load(folder, guessed), kind)) == 1
    assert list_messages(load(folder, declared), kind) == []


def test_confirming_a_job_changes_no_spec(folder: Folder) -> None:
    web = "depends_on: {db: {condition: service_completed_successfully}}"
    guessed, declared = load(folder, web), load(folder, web, "deploy: {mode: replicated-job}")

    assert [len(list_messages(loaded, "job")) for loaded in (guessed, declared)] == [1, 0]
    assert guessed.spec == declared.spec


def test_settings_note_says_what_becomes_of_writes(folder: Folder) -> None:
    folder.write("conf/a", "text")

    loaded = load(folder, "volumes: [./conf:/a, ./conf:/etc/b.d, ./conf:/c:ro]")

    assert list_messages(loaded, "settings") == [
        "treated as configuration, and sent as a read-only copy",
        "treated as configuration, and sent as a read-only copy "
        "(new files are lost with their task)",
        "sent as a copy",
    ]


@pytest.mark.parametrize(
    ("web", "db", "members", "note_count"),
    [
        ("", "", BOTH, 1),
        ("x-skep: {same-node: true}", "", BOTH, 0),
        ("x-skep: {same-node: false}", "", [], 0),
        ("", "x-skep: {same-node: false}", ["shop_web"], 1),
        ("", "deploy: {mode: global}", ["shop_web"], 1),
        ("", "deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", ["shop_web"], 2),
        ("deploy: {mode: global}", "", [], 0),
        ("deploy: {mode: global}, command: --providers.docker", "", [], 1),
        (MANAGER, "", [], 0),
        (f"{MANAGER}, command: --providers.docker", "", BOTH, 1),
        (f"{MANAGER}, command: --providers.docker --providers.docker.swarmMode", "", [], 0),
        ("command: --providers.docker.swarmMode=false", "", BOTH, 1),
        ("command: --providers.swarm", "", [], 1),
        ("", "volumes: [./swarm.yml:/traefik.yml]", [], 1),
        ("", "volumes: [./docker.yml:/traefik.yml]", BOTH, 1),
    ],
)
def test_stack_stays_on_one_node_if_a_service_lists_containers(
    folder: Folder, web: str, db: str, members: list[str], note_count: int
) -> None:
    folder.write("swarm.yml", "providers:\n  swarm: {}")
    folder.write("docker.yml", "providers:\n  docker:\n    # swarmMode: true")

    loaded = load(folder, f"{SOCKET}, {web}", db)

    assert (list_members(loaded), len(list_messages(loaded, "socket"))) == (members, note_count)


def test_older_stack_keeps_its_placement_until_it_follows_the_note(folder: Folder) -> None:
    loaded = load(folder, SOCKET, defaults=StackDefaults.V0_4)
    declared = load(folder, f"{SOCKET}, x-skep: {{same-node: true}}", defaults=StackDefaults.V0_4)

    assert "the stack spreads" in list_messages(loaded, "socket")[0]
    assert (list_members(loaded), list_members(declared)) == ([], BOTH)
    assert load(folder, SOCKET, defaults=StackDefaults.V0_3).notes == ()


@pytest.mark.parametrize("mount", ["./Caddyfile:/a", "./site:/etc/site.conf", "./.htpasswd:/a"])
def test_missing_file_is_a_hazard(folder: Folder, mount: str) -> None:
    (hazard,) = load(folder, f"volumes: [{mount}]").hazards

    assert "nodes create a folder in its place" in hazard.Message
