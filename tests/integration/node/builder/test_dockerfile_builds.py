"""Images made of Dockerfiles, from the client's files to the image store."""

from __future__ import annotations

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from engine.builder.cache.core.usage import PruneRule, reclaimed_bytes
from engine.builder.cache.prune import prune
from engine.builder.cache.usage import usage
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.exporters.export import export
from engine.builder.progress.events import VertexWarning
from engine.builder.requests import Export
from engine.builder.snapshots.views import view_layers
from engine.builder.subrequests import run_subrequest
from engine.core.images.digest import blob_member
from engine.images.load import load
from engine.images.remove import remove
from tests.fakes.layout_store import LayoutStore
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.image_store import stream_chunks
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_harness() -> AsyncIterator[BuildHarness]:
    """Lend one builder to all these tests."""
    async with running_builder() as harness:
        yield harness


@pytest_asyncio.fixture(loop_scope="module")
async def harness(shared_harness: BuildHarness, tmp_path: Path) -> AsyncIterator[BuildHarness]:
    """Lend the builder; a test that leaves anything behind fails."""
    shared_harness.client.folders["context"] = tmp_path
    yield shared_harness
    left = {name: found for name, found in shared_harness.leftovers().items() if found}
    assert {} == left


async def test_an_image_is_made_tagged_and_told(harness: BuildHarness, tmp_path: Path) -> None:
    (tmp_path / "f").write_text("f")

    image = await harness.build(
        'FROM busybox\nENV A=b\nCOPY f /f\nRUN echo $A > /g\nLABEL l=m\nCMD ["/f"]', "a:1,b"
    )

    store = harness.env.images.store
    assert ["docker.io/library/a:1", "docker.io/library/b:latest"] == store.references(image.id)
    assert (["/f"], {"l": "m"}, 3) == (image.config.Cmd, image.config.Labels, len(image.diff_ids))


DOCKERFILE = """FROM busybox AS one
COPY f /f
RUN date +%N > /time
FROM one
LABEL a=b
COPY --from=one /time /copied
WORKDIR /work
"""


async def test_an_unchanged_build_gives_the_same_image(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("same")
    first = await harness.build(DOCKERFILE, "same:1")

    again = await harness.build(DOCKERFILE, "same:2")

    assert first.id == again.id
    assert all(harness.cached())


async def test_an_image_is_the_same_after_it_was_removed_and_the_daemon_started_again(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """Its tars are packed anew then, and must have the same bytes."""
    (tmp_path / "f").write_text("again")
    first = await harness.build(DOCKERFILE)
    await remove(harness.env.images, first.id)
    await harness.restart()

    again = await harness.build(DOCKERFILE)

    assert first.id == again.id
    assert all(harness.cached())


async def test_a_base_image_that_was_removed_and_loaded_again_keeps_the_cache(
    harness: BuildHarness,
) -> None:
    dockerfile = "FROM busybox\nRUN date +%N > /base-time"
    await harness.build(dockerfile)
    await remove(harness.env.images, "busybox", force=True)
    await harness.load_busybox()

    await harness.build(dockerfile)

    assert [True] == harness.cached()


async def test_a_base_image_may_be_removed_between_build_and_export(harness: BuildHarness) -> None:
    """Its layers are those of the new image then; without an export nothing is left of it."""
    images = harness.env.images
    asked = [Export(kind="moby", attributes={"name": "stands:1"})]
    for exports in (asked, []):
        layer = make_layer([ImageFile("once", bytes([len(exports)]))])
        archive = docker_archive([ImageSpec(["removed:1"], [layer], {})])
        async for _ in load(images, stream_chunks(archive)):
            pass
        base = images.store.resolve("removed:1")
        async with harness.built("FROM removed:1\nENV alone=1") as built:
            await remove(images, "removed:1")
            await export(harness.env, built, exports, harness.client, harness.journal)
        await harness.env.live.drain("base:", 10)

        assert bool(exports) == images.blobs.has(base.layer_digests[0])
        assert bool(exports) == images.snapshotter.has_layer(base.chain_ids[0])


async def test_an_image_stands_on_one_that_was_built(harness: BuildHarness) -> None:
    first = await harness.build("FROM busybox\nRUN echo a > /a", "below:1")

    image = await harness.build("FROM below:1\nRUN cat /a\nRUN echo b > /b")

    assert first.chain_ids == image.chain_ids[:2]
    assert "a\n" == harness.output()


async def test_equal_layers_of_other_builds_are_one(harness: BuildHarness) -> None:
    """The second is made anew, and its tar says that it is there already."""
    dockerfile = "FROM busybox\nRUN touch -t 202001010000 /one"
    first = await harness.build(dockerfile)

    again = await harness.build(dockerfile, no_cache=())

    assert first.chain_ids == again.chain_ids
    layers = [
        each.disk_name for each in harness.env.cache.all() if each.disk_name == first.chain_ids[-1]
    ]
    assert 2 == len(layers)


async def test_a_linked_copy_is_a_layer_of_images_with_other_bases(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("linked")
    lines = "COPY --link f /dir/f\nRUN cat /dir/f"

    for base in ("1", "2"):
        await harness.build(f"FROM busybox\nRUN echo {base} > /base\n{lines}")

    assert "linked" == harness.output()


async def test_times_are_those_of_the_sources(harness: BuildHarness) -> None:
    image = await harness.build(
        "FROM busybox\nRUN true", build_args={"SOURCE_DATE_EPOCH": "1700000000"}
    )

    assert image.created.startswith("2023-11-14T22:13:20")


async def test_results_go_to_the_clients_disk(harness: BuildHarness) -> None:
    async with harness.built("FROM scratch\nCOPY --from=busybox /etc/passwd /etc/") as built:
        exports = [Export(kind="tar", index=0), Export(kind="local", index=1)]
        response = await export(harness.env, built, exports, harness.client, harness.journal)

    with tarfile.open(fileobj=io.BytesIO(harness.client.tars[0])) as tar:
        assert ["etc", "etc/passwd"] == tar.getnames()
    assert (["etc"], {}) == (harness.client.sent[1], response)


async def test_an_error_shows_its_place_in_the_dockerfile(harness: BuildHarness) -> None:
    with pytest.raises(DockerfileError, match='"/nope": not found') as caught:
        await harness.build("FROM busybox\nCOPY nope /")

    error = caught.value
    assert ("Dockerfile", b"FROM busybox\nCOPY nope /") == (error.filename, error.source)
    assert (LineRange(2, 2),) == error.lines


async def test_a_base_image_that_cannot_be_had_shows_the_line_that_names_it(
    harness: BuildHarness,
) -> None:
    contexts = {"base": f"oci-layout://folder@sha256:{'0' * 64}"}

    with pytest.raises(DockerfileError, match="unknown store oci:folder") as caught:
        await harness.build("FROM busybox\nCOPY --from=base / /", named_contexts=contexts)

    assert (LineRange(2, 2),) == caught.value.lines


async def test_layers_of_a_clients_folder_stay_for_later_builds(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """The build cache has them, in the form that was sent, also when no image does."""
    store = harness.client.stores["oci:folder"] = LayoutStore(tmp_path)
    layers = make_layer([ImageFile("f", b"f")]), busybox_layer()
    contexts = {"base": f"oci-layout://folder:latest@{store.add_image(*layers)}"}
    dockerfile = "FROM base\nRUN date +%N > /time"
    first = await harness.build(dockerfile, "first", named_contexts=contexts)
    await remove(harness.env.images, "first")
    await harness.restart()
    for blob in first.layer_digests[:2]:
        (tmp_path / blob_member(blob)).unlink()

    again = await harness.build(dockerfile, "again", named_contexts=contexts)

    assert (first.id, first.layer_digests) == (again.id, again.layer_digests)
    await remove(harness.env.images, "again")
    await prune(harness.env, PruneRule(all=True))
    assert not any(map(harness.env.images.blobs.has, again.layer_digests))


async def test_prune_empties_the_cache_and_leaves_images_whole(harness: BuildHarness) -> None:
    image = await harness.build("FROM busybox\nRUN echo kept > /kept", "kept:1")
    await harness.build("FROM busybox\nRUN --mount=type=cache,target=/c echo c > /c/f", "gone:1")
    await remove(harness.env.images, "gone:1")

    gone = await prune(harness.env, PruneRule(all=True))

    assert reclaimed_bytes(gone) > 0
    assert [] == await usage(harness.env)
    assert "kept\n" == (harness.layer(tuple(image.chain_ids)) / "kept").read_text()
    images = harness.env.images
    assert images.store.chains_in_use() == images.snapshotter.layers()


async def test_findings_of_the_checks_are_shown_and_may_fail_the_build(
    harness: BuildHarness,
) -> None:
    await harness.build("FROM busybox\nCMD echo hi")
    found = [each.short for each in harness.journal.events if isinstance(each, VertexWarning)]

    with pytest.raises(DockerfileError, match="lint violation found for rules: JSONArgs"):
        await harness.build("# check=error=true\nFROM busybox\nCMD echo hi")

    assert [True] == [each.startswith("JSONArgsRecommended: ") for each in found]


@pytest.mark.parametrize(
    ("question", "expected"),
    [
        ("frontend.lint", b'"ruleName":"JSONArgsRecommended"'),
        ("frontend.targets", b'"name":"last"'),
        ("frontend.outline", b'"name":"V"'),
        ("frontend.subrequests.describe", b'"name":"frontend.outline"'),
    ],
)
async def test_questions_are_answered_without_a_build(
    harness: BuildHarness, question: str, expected: bytes
) -> None:
    request = harness.request("FROM busybox AS last\nARG V=1\nRUN echo $V\nCMD echo hi")

    found = await run_subrequest(harness.env, request, harness.client, harness.journal, question)

    assert expected in found["result.json"]
    assert (b"1" if "lint" in question else b"0") == found["result.statuscode"]
    assert [] == harness.cached()


async def test_here_documents_are_scripts_files_and_input(harness: BuildHarness) -> None:
    await harness.build(
        "FROM busybox\nENV A=b\nRUN <<EOF\necho $A\necho two\nEOF\n"
        "RUN <<EOF\n#!/bin/cat\nthree\nEOF\nRUN sed s/o/ou/ <<EOF\nfor\nEOF\n"
    )

    assert "b\ntwo\n#!/bin/cat\nthree\nfour\n" == harness.output()


async def test_a_working_directory_takes_the_group_that_one_above_passes_on(
    harness: BuildHarness,
) -> None:
    await harness.build(
        "FROM busybox\nRUN mkdir /s && chown 0:33 /s && chmod 2770 /s\nWORKDIR /s/a\n"
        "USER www\nWORKDIR b\nRUN stat -c '%a %u:%g' /s/a /s/a/b"
    )

    assert "2755 0:33\n2755 33:33\n" == harness.output()


async def test_a_here_document_is_copied(harness: BuildHarness) -> None:
    await harness.build("FROM busybox\nENV A=b\nCOPY <<EOF /x\n$A\nEOF\nRUN cat /x")

    assert "b\n" == harness.output()


async def test_disk_usage_tells_of_the_cache(harness: BuildHarness) -> None:
    image = await harness.build("FROM busybox\nRUN --mount=type=cache,target=/c echo 1234 > /c/f")
    await remove(harness.env.images, image.id)

    found = await harness.engine.system.usages["build-cache"]((1, 51))

    shown = {each.Type: each for each in found.items}
    assert (5, "cached mount /c") == (
        shown["exec.cachemount"].Size, shown["exec.cachemount"].Description,
    )  # fmt: skip
    assert found.size == found.reclaimable >= 5


async def test_a_copy_between_stages_sees_the_uppermost_layer_and_shares_its_files(
    harness: BuildHarness,
) -> None:
    """Replaced, deleted and made anew: what the layers below have must not come back."""
    await harness.build(
        "FROM busybox AS one\n"
        "RUN mkdir /d /d/k && echo old > /d/f && echo old > /d/gone && echo old > /d/k/gone\n"
        "RUN rm -r /d/gone /d/k && echo new > /d/f && mkdir /d/k && echo new > /d/k/x\n"
        "FROM busybox\n"
        "COPY --from=one /d /d\n"
        "RUN find /d -type f | sort | xargs grep -H . && [ $(stat -c %h /d/f) -gt 1 ]"
    )

    assert "/d/f:new\n/d/k/x:new\n" == harness.output()


async def test_layer_stays_readable_while_an_export_finds_it_to_be_a_double(
    harness: BuildHarness,
) -> None:
    """Deleted under a COPY --from of another build, it would give that build an empty folder."""
    dockerfile = "FROM busybox\nRUN echo same >/twin && touch -d @1000000000 /twin # {}\n"
    first = await harness.build(dockerfile.format(1))
    async with (
        harness.built(dockerfile.format(2)) as built,
        view_layers(harness.env, built.images[0].layers) as view,
    ):
        second = await harness.build(dockerfile.format(2))

        assert first.chain_ids == second.chain_ids
        assert ["same\n"] * 2 == [(it / "twin").read_text() for it in (view.root, view.layers[0])]


async def test_images_that_share_a_new_linked_layer_are_exported_at_once(
    harness: BuildHarness,
) -> None:
    dockerfile = "FROM busybox\nRUN touch /{}\nCOPY --link <<E /shared\nby both\nE\n"
    async with (
        harness.built(dockerfile.format("a")) as a,
        harness.built(dockerfile.format("b")) as b,
    ):
        asked = [Export(kind="moby")]

        said = await asyncio.gather(
            *(
                export(harness.env, each, asked, harness.client, harness.journal)
                for each in (a, b, a, b)
            )
        )

    assert 2 == len({each["containerimage.digest"] for each in said})


async def test_a_command_on_scratch_leaves_the_runtimes_directories(harness: BuildHarness) -> None:
    """BuildKit's trees have them, and a root file system that is exported to boot needs them."""
    dockerfile = 'FROM scratch\nCOPY --from=busybox /bin/busybox /true\nRUN ["/true"]\n'

    async with harness.built(dockerfile) as built:
        assert ["dev", "proc", "sys"] == harness.files(built.images[0].layers)
