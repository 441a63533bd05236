"""The progress and the failure of a build, as text."""

from skep.api.types.deploys.stack_builds import BuildFailed, StepOutput, StepState
from skep.client.builds.core.build_log import BuildLog


def test_failure_shows_the_end_of_the_failed_step_alone():
    log = BuildLog()
    for name in ("other", "make"):
        log.apply(StepState(ID=name, Name=f"RUN {name}"))
        log.apply(StepOutput(name, b"line\n" * 100 + b"10%\r\x1b[31mbroken\x1b[0m\r\n"))
    log.apply(StepState(ID="make", Name="RUN make", IsDone=True, HasFailed=True))

    lines = log.describe_failure(BuildFailed(Message="exit code: 2", Line=3), "Dockerfile", b"")

    assert lines == [
        "RUN make",
        "| ...",
        *["| line"] * 39,
        "| broken",
        "Dockerfile:3: exit code: 2",
    ]


def test_only_a_terminal_gets_internal_steps_and_output():
    log = BuildLog()
    log.apply(StepState(ID="1", Name="[internal] load metadata", IsInternal=True))
    log.apply(StepState(ID="2", Name="RUN make"))
    log.apply(StepOutput("2", b"first\nlast\n"))

    assert log.list_running(is_live=False) == ["RUN make"]
    assert log.list_running(is_live=True) == ["load metadata", "RUN make", "  | last"]


def test_failure_before_a_step_quotes_the_line():
    failure = BuildFailed(Message="not found", Line=2)

    lines = BuildLog().describe_failure(failure, "Dockerfile", b"FROM a\r\nCOPY b /\r\n")

    assert lines == ["COPY b /", "Dockerfile:2: not found"]
