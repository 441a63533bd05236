"""The declarations of environments, and the variables that each one gets."""

import pytest
import yaml
from jsonschema import Draft7Validator

from skep.api.errors import InvalidArgument
from skep.client.compose.core.json_schema import build_json_schema
from tests.manual.pages import example
from tests.unit.skep.client.compose.environments.conftest import web


def declare(entries, name="name: shop"):
    return f"{name}\nx-skep:\n  environments: {entries}\n"


def get_variables(loaded):
    return loaded.spec.Services[0].TaskTemplate.ContainerSpec.Env


@pytest.mark.parametrize(
    ("head", "message"),
    [
        (declare("[a]"), "must be a mapping"),
        (declare("{}"), "must be a mapping"),
        (declare("{a: a.yaml}"), "compose.yaml:3: x-skep.environments.a: must be a mapping"),
        (declare("{a: {env_file: x}}"), "did you mean env-file"),
        (declare("{a: {ttl: 3}}"), "duration"),
        (declare("{a: {context: $UNSET}}"), "context: is empty"),
        (declare("{a: {overlay: gone.yaml}}"), "cannot read gone.yaml"),
        (declare("{a: {env-file: gone.env}}"), "cannot read gone.env"),
        (declare("{a: {overlay: compose.yaml}}"), "an overlay cannot declare"),
        (declare("{a: {variables: {SKEP_ENV: b}}}"), "sets SKEP_ENV itself"),
        (declare("{a: {}, '*': {}}"), "a pattern is a prefix"),
        (declare("{pr-main: {}, pr-*: {}}"), "overlaps with pr-main"),
        (declare("{pr/*: {}, pr-a-*: {}}"), "overlaps with pr/"),
        (declare("{a: {stack: Shop-PR-1}, pr-*: {}}"), "overlaps with Shop-PR-1"),
        (declare("{a: {stack: shop}, b: {stack: shop, context: b}}"), "overlaps with shop"),
        (declare("{pr-*: {stack: shop}}"), "and a final"),
        (declare("{a: {}}", ""), "needs `stack`, or a top-level `name`"),
        (declare("{a: {}}", "name: shop-$SKEP_ENV"), "remove SKEP_ENV"),
    ],
)
def test_invalid_declaration_is_explained(load, head, message):
    with pytest.raises(InvalidArgument, match=message):
        load("a", web(), head=head)


def test_declarations_in_an_included_file_are_not_ignored(load):
    with pytest.raises(InvalidArgument, match="move them to the main file"):
        load(None, web(), head="include: [other.yaml]\n", other=declare("{a: {}}"))


def test_manuals_example_loads_and_matches_the_json_schema(load, folder):
    folder.write(".env", "")
    head, validator = (
        example("environments.md", "compose.yaml"),
        Draft7Validator(build_json_schema()),
    )

    stacks = [load(name, web(), head=head).spec.Name for name in ("production", "staging", "pr-12")]

    assert stacks == ["shop", "shop-staging", "shop-pr-12"]
    assert validator.is_valid(yaml.safe_load(head))
    assert not validator.is_valid(yaml.safe_load(head.replace("overlay", "overlays")))


def test_overlay_cannot_rename_the_stack(load):
    with pytest.raises(InvalidArgument, match="the environment's stack is shop-staging"):
        load("staging", web(), staging="name: stage")


def test_declared_variables_override_the_shell_and_the_shell_the_env_file(load, folder):
    folder.write("a.env", "A=file\nB=file\nC=file\nSKEP_ENV=b\nCOMPOSE_PROJECT_NAME=shop")
    folder.write(".env", "D=production")
    head = declare(
        "{a: {env-file: $SKEP_ENV.env, variables: {A: own}}, b: {variables: {A: '${X:?}'}}}"
    )

    loaded = load(
        "a", web("environment: [V=$A $B $C $D$SKEP_ENV]"), head=head, shell={"A": "sh", "B": "sh"}
    )

    assert (loaded.spec.Name, get_variables(loaded)) == ("shop-a", ["V=own sh file a"])
    assert loaded.notes[0].Message == "read from a.env, compose.yaml by Compose's rules"


def test_branchs_name_reaches_the_files_only_as_its_slug(load):
    name = "pr-${TOKEN}\"'{{.Node.ID}}"

    loaded = load(name, web("environment: [SKEP_ENV]"), shell={"TOKEN": "x", "SKEP_ENV": name})

    assert get_variables(loaded) == [f"SKEP_ENV={loaded.spec.Name.removeprefix('shop-')}"]
    assert loaded.environment.Name == name
