"""The key `build` of a service."""

import pytest

from skep.api.errors import InvalidArgument
from skep.client.builds.plan import group_services
from skep.client.builds.source import read_source
from tests.unit.skep.client.compose.conftest import get_container, stack_file

SECRETS = "secrets: {token: {environment: TOKEN}, both: {file: both}}"


def test_short_form_names_the_image_after_the_stack_and_the_service(folder):
    loaded = folder.load("services: {web: {build: app}}")

    assert get_container(loaded).Image == "shop-web"
    assert loaded.builds["shop_web"].definition.directories == {"context": f"{folder.path}/app"}
    assert loaded.warnings == ()


def test_files_merge_and_arguments_come_from_the_environment(folder):
    folder.write("compose.override.yaml", "services: {web: {build: {args: [B, UNSET], target: t}}}")

    loaded = folder.load("services: {web: {build: {context: app, args: {A: '1'}}}}", {"B": "2"})

    definition = loaded.builds["shop_web"].definition
    assert (definition.settings.Args, definition.settings.Target) == ({"A": "1", "B": "2"}, "t")
    assert definition.directories == {"context": f"{folder.path}/app"}


def test_secret_that_only_a_build_uses_is_not_deployed(folder):
    folder.write("both", "2")
    services = "services: {web: {build: {secrets: [token, both]}, secrets: [both]}}"

    loaded = folder.load(f"{services}\n{SECRETS}", {"TOKEN": "1"})

    assert loaded.builds["shop_web"].definition.secrets == {"token": b"1", "both": b"2"}
    assert [secret.Name for secret in loaded.spec.Secrets] == ["shop_both"]


def test_file_of_a_secret_of_the_stack_stays_out_of_the_image(folder):
    folder.write("both", "2")
    folder.write("Dockerfile", "FROM busybox\nCOPY . .")
    loaded = folder.load(
        "services: {web: {build: ., secrets: [both]}}\nsecrets: {both: {file: both}}"
    )

    source = read_source(loaded.builds["shop_web"].definition)

    assert b"both" not in [entry.Path for entry in source.contexts[0].Entries]
    assert "both is left out of the build context" in source.warnings[0]


@pytest.mark.parametrize(
    ("build", "error"),
    [
        ("{ssh: [default]}", "build.ssh: not supported"),
        ("{contex: .}", "unknown key; did you mean context?"),
        ("[.]", "must be text"),
        ("{platforms: [windows/amd64]}", "must be a platform"),
        ("{additional_contexts: {a: 'service:b'}}", "b is not a service"),
        ("{additional_contexts: {a: 'oci-layout://b'}}", "not supported"),
        ("{dockerfile: a, dockerfile_inline: b}", "cannot be combined"),
        ("{secrets: [token]}", "the variable TOKEN of the secret token is not set"),
        ("{secrets: [other]}", "other is not defined"),
    ],
)
def test_errors_wait_until_the_service_is_built(folder, build, error):
    secrets = "secrets: {token: {environment: TOKEN}}" if "token" in build else ""

    loaded = folder.load(stack_file(f"build: {build}") + secrets)

    [message] = loaded.builds["shop_web"].errors
    assert message.startswith("compose.yaml:4: services.web.build")
    assert error in message


def test_build_of_a_named_image_is_ignored_below_its_compatibility_level(folder):
    text = stack_file("build: {ssh: [a]}\n    pull_policy: build\n  other: {build: .}")

    loaded = folder.load(text, builds_named_images=lambda: False)

    assert [*loaded.builds] == ["shop_other"]
    assert [warning.split(": ")[1:3] for warning in loaded.warnings] == [
        ["services.web.build", "ignored"],
        ["services.web.pull_policy", "ignored"],
    ]


@pytest.mark.parametrize(("policy", "expected"), [("missing", True), ("build", False)])
def test_pull_policy_decides_whether_a_registry_is_asked(folder, policy, expected):
    loaded = folder.load(stack_file(f"build: .\n    pull_policy: {policy}"))

    assert loaded.builds["shop_web"].prefers_registry is expected


@pytest.mark.parametrize(
    ("services", "error"),
    [
        ("a: {build: a, image: x}, b: {build: b, image: x}, c: {image: x}", "several different"),
        (f"a: {{build: ., image: 'x@sha256:{'0' * 64}'}}", "names a digest"),
    ],
)
def test_ambiguous_image_is_refused(folder, services, error):
    loaded = folder.load(f"services: {{{services}}}")
    definitions = {name: build.definition for name, build in loaded.builds.items()}

    with pytest.raises(InvalidArgument, match=error):
        group_services(loaded.spec.Services, definitions)
