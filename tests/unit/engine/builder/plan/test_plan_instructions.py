"""The effect of each instruction on the steps and the image configuration."""

from __future__ import annotations

from typing import Any

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.linter.warnings import Linter
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    GitFiles,
    InlineFiles,
    LocalFiles,
    MakeDirectory,
    Mount,
    RemoteFile,
    RunCommand,
)
from skep.api.types.containers import HealthConfig
from tests.unit.engine.builder.plan.plans import (
    MACHINE,
    history,
    image_config,
    make_plan,
    plan_target,
)


def last_action(text: str, **options: Any) -> Any:
    """Return the action of a stage's last step."""
    return make_plan(f"FROM base\n{text}\n", **options).steps[-1].action


def run_environment(text: str, **arguments: str | None) -> dict[str, str]:
    """Return the environment of a RUN that follows the instructions."""
    run = last_action(f"{text}\nRUN env", build_args=arguments)
    assert isinstance(run, RunCommand)
    return dict(entry.split("=", 1) for entry in run.environment)


@pytest.mark.parametrize(
    ("text", "build_args", "expected"),
    [
        ("ARG A=1", {}, "1"),
        ("ARG A=1", {"A": "2"}, "2"),
        ("ARG A=1", {"A": ""}, ""),
        ("ARG A=1", {"A": None}, None),
        ("ARG A", {}, None),
        ("ENV B=1", {"A": "2"}, None),
        ("ENV A=3\nARG A=1", {}, "1"),
        ("ARG A=1\nENV A=3", {"A": "2"}, "3"),
        ("ARG B=5 A=$B", {}, "5"),
        ("ENV B=5 A=$B", {}, ""),
        ("ARG TARGETARCH\nENV A=$TARGETARCH", {}, "amd64"),
        ("ENV A=$TARGETARCH", {}, ""),
    ],
)
def test_precedence_of_build_args_arg_and_env(
    text: str, build_args: dict[str, str | None], expected: str | None
):
    assert run_environment(text, **build_args).get("A") == expected


def test_global_arg_is_visible_after_redeclaration():
    text = "ARG V=1\nARG W=$V.2\nFROM base:$W\nRUN a\nARG W\nRUN b\n"

    plan = make_plan(text, build_args={"V": "7"})

    first, second = (step.action for step in plan.steps[1:])
    assert plan.steps[0].name == "[1/3] FROM docker.io/library/base:7.2"
    assert isinstance(first, RunCommand)
    assert isinstance(second, RunCommand)
    assert first.environment == ("PATH=/bin",)
    assert second.environment == ("PATH=/bin", "W=7.2")


def test_proxy_build_args_reach_run_but_not_the_image():
    text = "FROM base\nRUN a\n"

    plan = make_plan(text, build_args={"HTTP_PROXY": "http://p", "no_proxy": "x"})

    run = plan.steps[1].action
    assert isinstance(run, RunCommand)
    assert run.proxies == (
        "HTTP_PROXY=http://p", "http_proxy=http://p", "NO_PROXY=x", "no_proxy=x"
    )  # fmt: skip
    assert plan.steps[1].id == make_plan(text).steps[1].id
    assert "http://p" not in str(plan.targets)


def test_entrypoint_clears_inherited_cmd():
    base = {"base": image_config(Cmd=["old"])}

    entrypoint_only = plan_target('FROM base\nENTRYPOINT ["e"]\n', base)
    both = plan_target('FROM base\nCMD ["new"]\nENTRYPOINT e $X\n', base)

    assert (entrypoint_only.config.config.Entrypoint, entrypoint_only.config.config.Cmd) == (
        ["e"],
        None,
    )
    assert both.config.config.Entrypoint == ["/bin/sh", "-c", "e $X"]
    assert both.config.config.Cmd == ["new"]


def test_config_instructions_update_config_and_history():
    target = plan_target(
        'FROM base\nSHELL ["/bin/sh", "-ec"]\nEXPOSE 80 90-91/udp\nVOLUME /a /b\nUSER u\n'
        "STOPSIGNAL SIGINT\nMAINTAINER me\nLABEL a=b\n"
        'HEALTHCHECK --interval=90s --retries=3 CMD echo "x"\nCMD go\n'
    )

    config = target.config.config
    assert config.ExposedPorts == {"80/tcp": {}, "90/udp": {}, "91/udp": {}}
    assert config.Volumes == {"/a": {}, "/b": {}}
    assert (config.User, config.StopSignal, target.config.author) == ("u", "SIGINT", "me")
    assert config.Cmd == ["/bin/sh", "-ec", "go"]
    assert config.Healthcheck == HealthConfig(
        ["CMD-SHELL", 'echo "x"'], Interval=90_000_000_000, Retries=3
    )
    assert history(target) == [
        "SHELL [/bin/sh -ec]",
        "EXPOSE [80/tcp 90/udp 91/udp]",
        "VOLUME [/a /b]",
        "USER u",
        "STOPSIGNAL SIGINT",
        "MAINTAINER me",
        "LABEL a=b",
        'HEALTHCHECK {Test:[CMD-SHELL echo "x"] Interval:1m30s Timeout:0s StartPeriod:0s '
        "StartInterval:0s Retries:3}",
        'CMD ["/bin/sh" "-ec" "go"]',
    ]


@pytest.mark.parametrize(
    ("text", "written", "directory"),
    [
        ("WORKDIR /a/", "/a/", "/a"),
        ("WORKDIR /a/../b/", "/a/../b/", "/b"),
        ("WORKDIR /a/\nWORKDIR b//c/", "/a/b/c", "/a/b/c"),
        ("WORKDIR a", "/a", "/a"),
    ],
)
def test_an_absolute_working_directory_stays_as_written(text: str, written: str, directory: str):
    assert plan_target(f"FROM base\n{text}\n").config.config.WorkingDir == written
    assert history(plan_target(f"FROM base\n{text}\n"))[-1] == f"WORKDIR {written}"
    assert last_action(text) == MakeDirectory(path=directory)


@pytest.mark.parametrize(
    ("text", "destination"),
    [
        ("COPY a .", "/w/"),
        ("COPY a b", "/w/b"),
        ("COPY a b/", "/w/b/"),
        ("COPY a /", "/"),
        ("COPY a /x/../y/.", "/y/"),
        ("COPY a ../../..", "/"),
        ('COPY ["a", ""]', "/w/"),
    ],
)
def test_destinations_start_at_the_working_directory(text: str, destination: str):
    assert last_action(f"WORKDIR /w\n{text}").destination == destination


def test_add_accepts_files_urls_git_and_here_documents():
    copy = last_action(
        "ENV D=1\nADD --keep-git-dir=true a b https://x/f https://x/r.git#v1 <<A <<'B' c /d/\n"
        "$D '$D'\nA\n$D\nB"
    )

    assert isinstance(copy, CopyFiles)
    assert (copy.is_add, copy.unpack) == (True, None)
    assert copy.parts == (
        CopyPart(source=LocalFiles("context"), paths=("a", "b")),
        CopyPart(source=RemoteFile("https://x/f")),
        CopyPart(source=GitFiles("https://x/r.git#v1", keep_git_dir=True)),
        CopyPart(source=InlineFiles((("A", b"1 '1'\n"),)), paths=("A",)),
        CopyPart(source=InlineFiles((("B", b"$D\n"),)), paths=("B",)),
        CopyPart(source=LocalFiles("context"), paths=("c",)),
    )


@pytest.mark.parametrize(
    ("owner", "is_link"), [("", True), ("1", True), ("1:2", True), ("app", False), ("1:app", False)]
)
def test_copy_link_applies_only_with_numeric_owner(owner: str, is_link: bool):
    assert last_action(f"COPY --link --chown={owner} a /").is_link is is_link


def test_heredoc_with_shebang_runs_as_a_file():
    run = last_action("RUN <<EOF\n#!/usr/bin/python3\nprint()\nEOF")

    assert isinstance(run, RunCommand)
    assert run.arguments == ("/bin/sh", "-c", "/dev/pipes/EOF")
    content = (("EOF", b"#!/usr/bin/python3\nprint()\n"),)
    assert run.mounts == (
        Mount(
            kind="bind",
            target="/dev/pipes",
            source=InlineFiles(content, mode=0o755),
            read_only=True,
        ),
    )


def test_heredoc_as_command_input_goes_through_the_shell():
    run = last_action("RUN python3 <<EOF\nprint()\nEOF")

    assert isinstance(run, RunCommand)
    assert run.arguments == ("/bin/sh", "-c", "python3 <<EOF\nprint()\nEOF")


def test_secret_env_is_redacted_in_step_name():
    plan = make_plan(
        "FROM base\nENV T=old\nRUN --mount=type=secret,id=t,env=T curl $T '$T' \\$T ${T} $OTHER\n"
    )

    assert plan.steps[1].name.endswith("curl **** '$T' \\$T **** $OTHER")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("COPY https://x/f /", "source can't be a URL for COPY"),
        ("COPY https://x/r.git /", "source can't be a git ref for COPY"),
        ("ADD --checksum=sha256:aa a /", "checksum requires HTTP"),
        ("ADD --checksum=sha256:aa a b /", "multiple sources"),
        ("EXPOSE $A/tcp", "invalid containerPort: /tcp"),
        ("ENV A=${B:?missing}", "B: missing"),
        ('ENV "$B"=1', "ENV names can not be blank"),
        ("RUN --mount=type=bind,target=/ true", "invalid mount target"),
    ],
)
def test_invalid_instruction_is_rejected(text: str, message: str):
    with pytest.raises(DockerfileError, match=message) as caught:
        make_plan(f"FROM base\n{text}\n")

    assert caught.value.lines[0].first == 2


@pytest.mark.parametrize(("value", "epoch_s"), [("0", 0), ("1700000000", 1700000000), ("", None)])
def test_source_date_epoch_sets_the_image_time(value: str, epoch_s: int | None):
    assert plan_target("FROM base", build_args={"SOURCE_DATE_EPOCH": value}).epoch_s == epoch_s
    assert plan_target(f"ARG SOURCE_DATE_EPOCH={value}\nFROM base").epoch_s == epoch_s


def test_planner_reports_lint_warnings():
    linter = Linter()
    file = parse_dockerfile(
        b"FROM scratch AS a\nARG KNOWN\nWORKDIR rel\nLABEL a=$KNOWN b=$UNKNOWN c=${X:-1}\n"
        b"WORKDIR again\nFROM a\nWORKDIR later\nCOPY gone kept /\n"
    )

    plan_build(file, BuildOptions(), {}, MACHINE, linter, ignored={"gone"})

    assert [(warning.rule.name, warning.lines.first) for warning in linter.warnings] == [
        ("WorkdirRelativePath", 3),
        ("UndefinedVar", 4),
        ("UndefinedVar", 4),
        ("CopyIgnoredFile", 8),
    ]
