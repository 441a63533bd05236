"""Every exporter, cache and builder option is supported, rejected or named in a warning."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.export_options import (
    check_cache_attributes,
    check_exporter,
    get_manifest_annotations,
    parse_bool_attribute,
)
from engine.builder.plan.options import check_build_args
from skep.api.errors import InvalidArgument, Unsupported
from tests.unit.engine.builder.plan.plans import (
    MACHINE,
    history,
    make_plan,
    plan_target,
    step_names,
)


@pytest.mark.parametrize("text", ["", "1", "t", "true", "True", "TRUE"])
def test_flags_take_go_booleans_and_an_empty_value(text: str) -> None:
    assert parse_bool_attribute({"push": text}, "push") is True


@pytest.mark.parametrize(
    ("kind", "attributes", "error"),
    [
        ("image", {"push": "yes"}, InvalidArgument),
        ("oci", {"tar": "no"}, InvalidArgument),
        ("image", {"source-date-epoch": "today"}, InvalidArgument),
        ("image", {"annotation-layer.k": "v"}, InvalidArgument),
        ("image", {"push": "1", "push-by-digest": "1"}, Unsupported),
        ("s3", {}, Unsupported),
    ],
)
def test_invalid_exporter_is_refused(
    kind: str, attributes: dict[str, str], error: type[Exception]
) -> None:
    with pytest.raises(error):
        check_exporter(kind, attributes)


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("image", "compression", "zstd"),
        ("image", "compression-level", "9"),
        ("image", "rewrite-timestamp", "true"),
        ("image", "registry.insecure", "true"),
        ("image", "store", "false"),
        ("image", "annotation-manifest-descriptor.k", "v"),
        ("oci", "oci-mediatypes", "false"),
        ("oci", "push", "true"),
        ("local", "annotation.k", "v"),
        ("tar", "misspelt", ""),
    ],
)
def test_unsupported_option_causes_a_warning(kind: str, name: str, value: str) -> None:
    [warning] = check_exporter(kind, {name: value})

    assert name in warning


def test_supported_options_and_defaults_cause_no_warning() -> None:
    attributes = {"push": "1", "compression": "gzip", "annotation.k": "v", "store": "true"}

    assert check_exporter("image", attributes) == []
    assert (
        check_cache_attributes("registry", {"ref": "r", "mode": "max", "image-manifest": "true"})
        == []
    )
    assert len(check_cache_attributes("inline", {"mode": "max"})) == 1


def test_annotation_for_a_platform_overrides_the_general_one() -> None:
    attributes = {
        "annotation[linux/amd64].k": "own",
        "annotation.k": "all",
        "annotation-manifest[linux/arm64].other": "v",
        "annotation-index.top": "v",
    }

    assert get_manifest_annotations(attributes, MACHINE) == {"k": "own"}


def test_unsupported_builtin_build_arg_causes_a_warning() -> None:
    dockerfile = parse_dockerfile(b"FROM a\nARG BUILDKIT_VERSION")
    arguments = {"BUILDKIT_VERSION": "1", "BUILDKIT_GIT_ADVICE": "1", "BUILDKIT_INLINE_CACHE": "on"}

    warnings = check_build_args(arguments, dockerfile)

    assert [warning.split()[2] for warning in warnings] == [
        "BUILDKIT_GIT_ADVICE",
        "BUILDKIT_INLINE_CACHE",
    ]


def test_syntax_argument_overrides_the_directive() -> None:
    assert parse_dockerfile(b"# syntax=other/frontend\nFROM a", syntax="dockerfile.v0").stages
    with pytest.raises(DockerfileError, match="unsupported syntax"):
        parse_dockerfile(b"FROM a", syntax="other/frontend")


def test_cache_mount_namespace_separates_caches() -> None:
    text = "FROM a\nRUN --mount=type=cache,target=/c x"

    plan = make_plan(text, build_args={"BUILDKIT_CACHE_MOUNT_NS": "team"})

    assert [mount.id for mount in plan.steps[-1].action.mounts] == ["team//c"]


def test_url_password_is_redacted_in_step_name_and_history() -> None:
    text = "FROM a\nADD https://ci:s3cret@host/r.git /src"

    assert step_names(make_plan(text))[-1] == "[2/2] ADD https://xxxxx@host/r.git /src"
    assert history(plan_target(text)) == ["ADD https://xxxxx@host/r.git /src # buildkit"]
