"""A script that follows a release's manual gets the same results after an upgrade."""

from __future__ import annotations

from pathlib import Path

import pytest

from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import NEWEST_LEVEL
from tests.integration.cluster.releases import cache_release
from tests.integration.node.registry import BINARY as REGISTRY
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT
from tests.releases.examples import CHAPTERS, LEFT_OUT, Chapter
from tests.releases.record import TRANSCRIPTS, start_cluster, write_command
from tests.releases.transcript import read_blocks, run_steps, without_added_fields
from tests.releases.upgrade import upgrade
from tests.support.docker_plugins import CONFIGS


def apply_corrections(recorded: str, chapter: Chapter) -> str:
    """Return a release's transcript with today's results in place of its wrong ones."""
    for correction in chapter.corrections:
        assert correction.subject in {change.subject for change in CHANGES if not change.is_gated}
        assert recorded.count(correction.before) == correction.count, correction
        recorded = recorded.replace(correction.before, correction.after)
    return recorded


@pytest.mark.parametrize("version", LEFT_OUT)
def test_every_block_is_run_or_has_a_reason(version: str) -> None:
    blocks = read_blocks(cache_release(version))
    chapters = [chapter for chapter in CHAPTERS.values() if chapter.version == version]
    run = {step.source for chapter in chapters for step in chapter.steps}
    left_out = set().union(*LEFT_OUT[version].values())

    assert [block for block in blocks if (run | left_out).isdisjoint((block, block[0]))] == []
    assert run & left_out == set()


@needs_hosts
@pytest.mark.release
@pytest.mark.timeout(600)  # a whole manual
@pytest.mark.parametrize("name", CHAPTERS)
def test_examples_give_the_results_of_their_release(name: str, tmp_path: Path) -> None:
    chapter, version = CHAPTERS[name], CHAPTERS[name].version
    if chapter.has_registry and (REGISTRY is None or not CONFIGS):
        pytest.skip("needs docker-registry and buildx")
    release = cache_release(version)
    with start_cluster(release, chapter) as hosts:
        upgrade(hosts)
        kept_level = "0.2.0" if version == "0.1.0" else version
        assert hosts[0].skep("compatibility", "show", "-q").strip() == kept_level

        transcript = run_steps(hosts, release, chapter.steps, write_command(ROOT, tmp_path / "bin"))

        errors = (shell.home(hosts[0]) / "errors.log").read_text()
        recorded = apply_corrections((TRANSCRIPTS / f"{name}.txt").read_text(), chapter)
        assert without_added_fields(transcript, recorded) == recorded.splitlines(), errors
        # Most chapters end with a cluster that the second host has restored from a backup.
        level = hosts[1].skep("compatibility", "show", "-q").strip()
        assert level == (NEWEST_LEVEL if chapter.ends_anew else kept_level)
