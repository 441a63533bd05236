"""Build checks (`docker build --check`)."""

from __future__ import annotations

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins


def test_lint_warning_is_reported_by_check_and_by_build(project: Project) -> None:
    project.write("FROM busybox\nCMD echo hi\n")

    checked = project.docker("build", "--check", ".")
    built = project.build()

    assert checked.code == 1
    assert "JSONArgsRecommended" in checked.out + checked.err
    assert "1 warning found" in built.err


def test_clean_dockerfile_passes_the_check(project: Project) -> None:
    project.write('FROM busybox\nCMD ["true"]\n')

    checked = project.docker("build", "--check", ".")

    assert checked.code == 0
    assert "no warnings found" in checked.out + checked.err
