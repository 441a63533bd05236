"""The private files of one environment reach neither another nor a build."""

import pytest

from skep.api.types.deploys.environments import StackEnvironment
from skep.client.builds.source import read_source
from skep.client.compose.core.report import ComposeError
from tests.unit.skep.client.compose.environments.conftest import DECLARATIONS, web

SECRET = "secrets: {key: {file: $SKEP_ENV.txt}}"


def test_builds_have_the_same_inputs_and_no_private_file(load, folder):
    private = ["production.env", ".env", "mail.env", "production.txt", "pr-1.txt", "pr-2.txt"]
    for name in (*private, "staging.txt"):
        folder.write(name, "A=1")
    folder.write("Dockerfile", "FROM scratch\nCOPY . /")

    def read(name):
        loaded = load(name, web("build: .", SECRET), production=web("env_file: mail.env"))
        return read_source(loaded.builds[f"{loaded.spec.Name}_web"].definition)

    sources = [read("production"), read("staging"), read("pr-1")]
    for name in private:
        (folder.path / name).unlink()
    sources.append(read("staging"))

    assert len({source.compute_digest() for source in sources}) == 1
    assert [e.Path for e in sources[0].contexts[0].Entries if b".yaml" not in e.Path] == [
        b"Dockerfile"
    ]


def test_dotenv_is_not_inherited(load, folder):
    folder.write(".env", "A=1")

    with pytest.raises(ComposeError, match=r"would inherit \.env"):
        load("pr-1", web(), head=DECLARATIONS.replace("env-file: [], ", ""))
    with pytest.raises(ComposeError, match=r"share the file \.env"):
        load("pr-1", "include: [part.yaml]", part=web())


def test_file_of_another_environment_is_refused_in_a_flag_a_link_and_a_mount(load, folder):
    folder.write("production.env", "A=1")
    folder.write("production.txt", "1")
    folder.write("pr-1.txt", "2")
    (folder.path / "staging.txt").symlink_to("production.txt")

    with pytest.raises(ComposeError, match="belongs to the environment production"):
        load("staging", web(), options={"env_files": ["production.env"]})
    with pytest.raises(ComposeError, match="belongs to the environment production"):
        load("staging", web(), shell={"COMPOSE_FILE": "compose.yaml:production.yaml"})
    with pytest.raises(ComposeError, match=r"staging\.txt with production"):
        load("staging", web("", SECRET))
    with pytest.raises(ComposeError, match=r"production\.txt with production"):
        load("pr-1", web("volumes: ['.:/app:ro']", SECRET))


def test_other_environments_files_may_be_encrypted_or_missing_but_not_invalid(load, folder):
    folder.write("production.env", b"\0GITCRYPT\0\xff")
    (folder.path / "production.yaml").unlink()

    assert "an overlay is missing" in load("staging", web()).warnings[0]
    with pytest.raises(ComposeError, match=r"environment production:\nproduction.yaml:4"):
        load("staging", web(), production=web("volumes: [{type: bind}]"))


@pytest.mark.parametrize("fault", ["services: [", web("volumes: [{type: bind}]")])
def test_invalid_overlay_stops_no_more_important_environment(load, folder, fault):
    folder.write("production.env", "")

    for name in ("production", "staging"):
        assert "preview.yaml" in load(name, web(), preview=fault).warnings[0]
    loaded = load("production", web(), preview="", staging=fault)
    assert str(folder.path / "staging.env") in loaded.private.value_files
    with pytest.raises(ComposeError, match="shared with the environment staging"):
        load("pr-1", web())


def test_preview_whose_ttl_is_deleted_is_said_to_expire(load):
    stored = StackEnvironment(Name="staging", TTL=10**9)

    [warning] = load("staging", web(), stored=stored).warnings

    assert "has no `ttl`, but stack shop-staging is a preview and still expires" in warning
