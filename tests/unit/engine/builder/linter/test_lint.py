"""Lint warnings, with the messages that `docker build --check` shows.

Source:  the build checks of the Dockerfile reference.
"""

from __future__ import annotations

import base64

import msgspec
import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.linter.checks import (
    check_base_platform,
    check_variables,
    check_workdir,
    warn_ignored_source,
)
from engine.builder.linter.lint import check_dockerfile, create_linter
from engine.builder.linter.warnings import Linter, encode_lint_report, to_vertex_warning


def check(
    text: str, setting: str | None = None, built_stages: list[int] | None = None
) -> list[str]:
    """Lint a Dockerfile and return the one-line text of each warning."""
    dockerfile = parse_dockerfile(text.encode())
    linter = create_linter(dockerfile, setting)
    check_dockerfile(dockerfile, linter, built_stages)
    return [lint_warning.short for lint_warning in linter.warnings]


SIGNALS = "to prevent unintended behavior related to OS signals"
ONCE = "instructions should not be used in the same stage because only the last one will be used"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "FROM a AS Bad\nFROM a as b",
            [
                "StageNameCasing: Stage name 'Bad' should be lowercase (line 1)",
                "FromAsCasing: 'as' and 'FROM' keywords' casing do not match (line 2)",
            ],
        ),
        ("from a as b\nfrom a as c", []),
        (
            "FROM a\nCOPY x \\\n\n.",
            ["NoEmptyContinuation: Empty continuation line (line 4)"],
        ),
        (
            "FROM a\ncopy x /\nCOPY x /",
            [
                "ConsistentInstructionCasing: Command 'copy' should match the case of the command "
                "majority (uppercase) (line 2)"
            ],
        ),
        (
            "From a\ncopy x /",
            [
                "ConsistentInstructionCasing: Command 'From' should match the case of the command "
                "majority (lowercase) (line 1)"
            ],
        ),
        (
            "FROM a AS b\nFROM a AS b\nFROM a AS scratch",
            [
                'DuplicateStageName: Duplicate stage name "b", stage names should be unique '
                "(line 2)",
                "ReservedStageName: Stage name should not use the same name as reserved stage "
                '"scratch" (line 3)',
            ],
        ),
        (
            'FROM a\nCMD x\nENTRYPOINT ["y"]',
            [f"JSONArgsRecommended: JSON arguments recommended for CMD {SIGNALS} (line 2)"],
        ),
        ('FROM a AS b\nSHELL ["x"]\nCMD x\nFROM b\nCMD x', []),
        (
            "FROM a\nMAINTAINER x",
            [
                "MaintainerDeprecated: Maintainer instruction is deprecated in favor of using "
                "label (line 2)"
            ],
        ),
        (
            "ARG MY_ARCH=amd64\nFROM --platform=linux/$MYARCH a${version}",
            [
                "UndefinedArgInFrom: FROM argument 'MYARCH' is not declared (did you mean "
                "MY_ARCH?) (line 2)",
                "UndefinedArgInFrom: FROM argument 'version' is not declared (line 2)",
            ],
        ),
        (
            "ARG V\nFROM a:$V",
            [
                "InvalidDefaultArgInFrom: Default value for ARG a:$V results in empty or invalid "
                "base image name (line 2)"
            ],
        ),
        ('ARG V=latest\nARG W=""\nARG X\nFROM a:$V$W$X', []),
        (
            "FROM --platform=${TARGETPLATFORM} a",
            [
                "RedundantTargetPlatform: Setting platform to predefined ${TARGETPLATFORM} in FROM "
                "is redundant as this is the default behavior (line 1)"
            ],
        ),
        ("FROM --platform=$BUILDPLATFORM a", []),
        (
            "FROM --platform=linux/amd64 a",
            [
                "FromPlatformFlagConstDisallowed: FROM --platform flag should not use constant "
                'value "linux/amd64" (line 1)'
            ],
        ),
        ("FROM --platform=linux/amd64 a AS my_amd64_stage", []),
        (
            "FROM a\nENV k v\nLABEL k v",
            [
                'LegacyKeyValueFormat: "ENV key=value" should be used instead of legacy '
                '"ENV key value" format (line 2)',
                'LegacyKeyValueFormat: "LABEL key=value" should be used instead of legacy '
                '"LABEL key value" format (line 3)',
            ],
        ),
        (
            "FROM a\nARG GITHUB_TOKEN\nENV api_key=x KEYS=y PUBLIC_KEY=z TOKEN_FILE=u",
            [
                "SecretsUsedInArgOrEnv: Do not use ARG or ENV instructions for sensitive data "
                '(ARG "GITHUB_TOKEN") (line 2)',
                "SecretsUsedInArgOrEnv: Do not use ARG or ENV instructions for sensitive data "
                '(ENV "api_key") (line 3)',
            ],
        ),
        (
            'FROM a AS b\nCMD ["x"]\nHEALTHCHECK NONE\nCMD ["y"]\nFROM b\nCMD ["z"]',
            [f"MultipleInstructionsDisallowed: Multiple CMD {ONCE} (line 2)"],
        ),
        (
            "FROM a\nEXPOSE 80/TcP 127.0.0.1:80:80",
            [
                "ExposeProtoCasing: Defined protocol '80/TcP' in EXPOSE instruction should be "
                "lowercase (line 2)",
                "ExposeInvalidFormat: EXPOSE instruction should not define an IP address or "
                "host-port mapping, found '127.0.0.1:80:80' (line 2)",
            ],
        ),
        ("# other words\nFROM a AS b", []),
        (
            "# check=experimental=all\n# other words\nFROM a AS b\n"
            "# fine\n\nARG C\n# more\nARG D E",
            [
                "InvalidDefinitionDescription: Comment for FROM should follow the format: "
                "`# b <description>` (line 3)",
                "InvalidDefinitionDescription: Comment for ARG should follow the format: "
                "`# <arg_key> <description>` (line 8)",
            ],
        ),
    ],
)
def test_each_rule_reports_its_warning(text: str, expected: list[str]) -> None:
    assert check(text) == expected


@pytest.mark.parametrize(
    ("text", "setting", "names"),
    [
        ("# check=skip=JSONArgsRecommended\nFROM a\nCMD x\nENV a b", None, "LegacyKeyValueFormat"),
        ("# check=skip=all\nFROM a\nCMD x\nENV a b", None, ""),
        ("# check=skip=all\nFROM a\nCMD x", "error=true", "JSONArgsRecommended"),
        ("FROM a\n# check=skip=JSONArgsRecommended\nCMD x\nENV a b", None, "LegacyKeyValueFormat"),
    ],
)
def test_rules_are_skipped_by_directive_build_arg_or_comment(
    text: str, setting: str | None, names: str
) -> None:
    assert names.split() == [warning.partition(":")[0] for warning in check(text, setting)]


def test_instructions_of_stages_that_are_not_built_are_not_checked() -> None:
    assert check("FROM a\nENV a b\nFROM a", built_stages=[1]) == []


def test_warnings_fail_the_build_with_error_true() -> None:
    dockerfile = parse_dockerfile(b"# check=error=true\nFROM a\nCMD x\nENV a b")
    linter = create_linter(dockerfile)
    linter.raise_if_fatal(dockerfile)
    check_dockerfile(dockerfile, linter)

    with pytest.raises(DockerfileError) as caught:
        linter.raise_if_fatal(dockerfile)

    rules = "JSONArgsRecommended, LegacyKeyValueFormat"
    assert caught.value.message == f"lint violation found for rules: {rules}"


@pytest.mark.parametrize("setting", ["skip", "error=maybe", "sikp=all"])
def test_malformed_setting_is_refused(setting: str) -> None:
    with pytest.raises(DockerfileError) as caught:
        check(f"# check={setting}\nFROM a")

    assert caught.value.message == f'invalid check option "{setting}"'


def test_plan_checks_report_variables_workdir_ignored_file_and_platform() -> None:
    linter = Linter()
    lines = LineRange(2, 3)

    check_variables(linter, lines, {"PAHT", "x"}, ["PATH"])
    check_workdir(linter, lines, "app/")
    check_workdir(linter, lines, "/app")
    warn_ignored_source(linter, lines, "COPY", "a.log")
    check_base_platform(linter, lines, "a", "linux/amd64", "linux/arm64")
    check_base_platform(linter, lines, "a", "linux/amd64", "linux/amd64")

    assert [warning.short for warning in linter.warnings] == [
        "UndefinedVar: Usage of undefined variable '$PAHT' (did you mean $PATH?) (line 2)",
        "UndefinedVar: Usage of undefined variable '$x' (line 2)",
        'WorkdirRelativePath: Relative workdir "app/" can have unexpected results if the base '
        "image changes (line 2)",
        'CopyIgnoredFile: Attempting to Copy file "a.log" that is excluded by .dockerignore '
        "(line 2)",
        'InvalidBaseImagePlatform: Base image a was pulled with platform "linux/arm64", expected '
        '"linux/amd64" for current build (line 2)',
    ]


def test_warning_converts_to_vertex_warning_and_json_report() -> None:
    """Source: BuildKit's `VertexWarning` and `result.json`."""
    dockerfile = parse_dockerfile(b"FROM a\nENV a b")
    linter = create_linter(dockerfile)
    check_dockerfile(dockerfile, linter)
    (lint_warning,) = linter.warnings

    event = to_vertex_warning(lint_warning, dockerfile, "sha256:1")
    report = msgspec.json.decode(
        encode_lint_report([lint_warning], "Dockerfile", dockerfile.source)
    )

    page = "https://docs.docker.com/go/dockerfile/rule/legacy-key-value-format/"
    assert (event.url, event.lines, event.source) == (page, ((2, 2),), dockerfile.source)
    (warning,) = report["warnings"]
    assert warning["ruleName"] == "LegacyKeyValueFormat"
    assert warning["location"]["ranges"] == [{"start": {"line": 2}, "end": {"line": 2}}]
    assert dockerfile.source == base64.b64decode(report["sources"][0]["data"])
