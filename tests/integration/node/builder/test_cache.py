"""What is built again, and what is not."""

from __future__ import annotations

import re

from tests.docker_plugins import needs_plugins
from tests.integration.node.builder.conftest import Project

pytestmark = needs_plugins

COPY, RUN = "COPY f /", "RUN cat /f"


def test_unchanged_build_is_cached_whole(every_client: Project) -> None:
    every_client.write("FROM busybox\nCOPY f /\nRUN cat /f\n", f=every_client.config.name)
    every_client.build("--iidfile", "one")

    again = every_client.build("--iidfile", "two")

    assert again.steps()[COPY]
    assert again.steps()[RUN]
    one, two = (every_client.folder / name for name in ("one", "two"))
    assert one.read_text() == two.read_text()


def test_content_and_mode_count_and_times_do_not(project: Project) -> None:
    project.write("FROM busybox\nCOPY f /\nRUN cat /f\n", f="1")
    project.build()

    (project.folder / "f").touch()
    touched = project.build().steps()
    (project.folder / "f").chmod(0o700)
    changed = project.build().steps()

    assert (True, True) == (touched[COPY], touched[RUN])
    assert (False, False) == (changed[COPY], changed[RUN])


def test_build_argument_counts_below_its_line(project: Project) -> None:
    project.write("FROM busybox\nCOPY f /\nARG V\nRUN cat /f\n", f="2")
    project.build("--build-arg", "V=1")

    other = project.build("--build-arg", "V=2").steps()

    assert (True, False) == (other[COPY], other[RUN])


def test_stage_that_nothing_needs_does_not_run(project: Project) -> None:
    project.write(
        "FROM busybox AS a\nRUN echo first\nFROM busybox AS b\nRUN echo second\n"
        "FROM a\nRUN echo third\n"
    )

    steps = project.build().steps()

    assert {"RUN echo first", "RUN echo third"} == {name for name in steps if "RUN" in name}


def test_pruned_cache_gives_its_space_back(project: Project) -> None:
    project.docker("builder", "prune", "-af")  # what other tests left
    project.write("FROM busybox\nRUN head -c 3000000 /dev/zero >/big\n")
    project.build("-o", "type=cacheonly")

    listed = project.docker("buildx", "du")
    pruned = project.docker("builder", "prune", "-af")
    again = project.build("-o", "type=cacheonly").steps()

    assert "Total:" in listed.out
    assert "Total:" in pruned.out
    assert re.fullmatch(r"3(\.0\d*)?MB", pruned.out.rpartition("Total:")[2].strip())
    assert not again["RUN head -c 3000000 /dev/zero >/big"]


def test_filter_builds_one_stage_without_the_cache(project: Project) -> None:
    project.write("FROM busybox AS a\nRUN echo kept\nFROM a AS b\nRUN echo again\n")
    project.build()

    steps = project.build("--no-cache-filter=b").steps()

    assert (True, False) == (steps["RUN echo kept"], steps["RUN echo again"])
