"""Build cache hits and misses."""

from __future__ import annotations

import re

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins

COPY, RUN = "COPY f /", "RUN cat /f"


def test_unchanged_build_is_fully_cached(every_client: Project) -> None:
    every_client.write("FROM busybox\nCOPY f /\nRUN cat /f\n", f=every_client.config.name)
    every_client.build("--iidfile", "one")

    again = every_client.build("--iidfile", "two")

    assert again.steps()[COPY]
    assert again.steps()[RUN]
    first_id, second_id = (every_client.directory / name for name in ("one", "two"))
    assert first_id.read_text() == second_id.read_text()


def test_cache_key_covers_content_and_mode_but_not_mtime(project: Project) -> None:
    project.write("FROM busybox\nCOPY f /\nRUN cat /f\n", f="1")
    project.build()

    (project.directory / "f").touch()
    touched = project.build().steps()
    (project.directory / "f").chmod(0o700)
    changed = project.build().steps()

    assert (touched[COPY], touched[RUN]) == (True, True)
    assert (changed[COPY], changed[RUN]) == (False, False)


def test_build_arg_invalidates_only_the_steps_after_its_declaration(project: Project) -> None:
    project.write("FROM busybox\nCOPY f /\nARG V\nRUN cat /f\n", f="2")
    project.build("--build-arg", "V=1")

    other = project.build("--build-arg", "V=2").steps()

    assert (other[COPY], other[RUN]) == (True, False)


def test_unused_stage_is_skipped(project: Project) -> None:
    project.write(
        "FROM busybox AS a\nRUN echo first\nFROM busybox AS b\nRUN echo second\n"
        "FROM a\nRUN echo third\n"
    )

    steps = project.build().steps()

    assert {name for name in steps if "RUN" in name} == {"RUN echo first", "RUN echo third"}


def test_builder_prune_reclaims_space(project: Project) -> None:
    project.docker("builder", "prune", "-af")  # remove the cache of other tests
    project.write("FROM busybox\nRUN head -c 3000000 /dev/zero >/big\n")
    project.build("-o", "type=cacheonly")

    usage = project.docker("buildx", "du")
    pruned = project.docker("builder", "prune", "-af")
    again = project.build("-o", "type=cacheonly").steps()

    assert "Total:" in usage.out
    assert "Total:" in pruned.out
    assert re.fullmatch(r"3(\.0\d*)?MB", pruned.out.rpartition("Total:")[2].strip())
    assert not again["RUN head -c 3000000 /dev/zero >/big"]


def test_no_cache_filter_rebuilds_only_the_named_stage(project: Project) -> None:
    project.write("FROM busybox AS a\nRUN echo kept\nFROM a AS b\nRUN echo again\n")
    project.build()

    steps = project.build("--no-cache-filter=b").steps()

    assert (steps["RUN echo kept"], steps["RUN echo again"]) == (True, False)
