"""Cache keys, vertex digests and content hashes must not change between releases.

Class names and field names of the actions are inputs to the first two, so a rename would invalidate
every user's build cache.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from engine.builder.cache.core.keys import RunEnvironment, compute_cache_key
from engine.builder.fileops import jobs
from engine.builder.plan.state import compute_step_id
from engine.builder.plan.steps import (
    Action,
    CopyFiles,
    CopyPart,
    GitFiles,
    InlineFiles,
    LocalFiles,
    MakeDirectory,
    Mount,
    RemoteFile,
    RunCommand,
    StepFiles,
    UseImage,
)

SOURCES = (
    StepFiles("sha256:s"),
    LocalFiles("context"),
    InlineFiles((("EOF", b"text"),)),
    RemoteFile("https://host.test/file"),
    GitFiles("https://host.test/repo.git"),
)
ACTIONS: dict[str, Action] = {
    "FROM": UseImage(reference="alpine", chain_ids=("sha256:a",)),
    "RUN": RunCommand(
        arguments=("make",),
        environment=("A=b",),
        mounts=(Mount(kind="bind", target="/src", source=SOURCES[0]),),
    ),
    "COPY": CopyFiles(parts=tuple(CopyPart(source=source) for source in SOURCES), destination="/"),
    "WORKDIR": MakeDirectory(path="/app", user="www"),
}
CACHE_KEYS = {
    "FROM": "sha256:57742159d2fa87e2e2a76331d3553ffa212acfea4db138ed13a1ae5f732a0b71",
    "RUN": "sha256:cfbbc348cd1914436cbd3fc82ac7108161abdd759265983a17050e08ed0fdf23",
    "COPY": "sha256:3b8140cc44bf71d09d65bc9ee98473e7193c717f2a8ca71747b6ec89c8211d25",
    "WORKDIR": "sha256:8bca76551a641a8dccb64a546edb20b4fea8f9a8b3c33997a55f1fd34dd3a1ee",
}
VERTEX_DIGESTS = {
    "FROM": "sha256:0a81a651b2a02a58ec7f3c7eb0fdeb0035a94c8418ef62205d2c75923f1f02b1",
    "RUN": "sha256:9ec492747743bba024ba34aa07441b39f5f9f32c2fdc5a7f4d286054c9b916cb",
    "COPY": "sha256:3262d8b9eb8aadfbd0cab92fb54a96a6751651613cd93f368eaf1077f14a8cd4",
    "WORKDIR": "sha256:5488d165ee0638a6a0e183736dee036840e71aafcdacbd8dd9295769806419c8",
}
CONTENT_HASH = "sha256:5399380852f042127515d2da7f6193369a8bc2dc15798e98bb14d21d59435c1d"


@pytest.mark.parametrize("instruction", ACTIONS)
def test_cache_key_is_stable(instruction: str) -> None:
    key = compute_cache_key(["sha256:a"], ACTIONS[instruction], ["sha256:b"], RunEnvironment())

    assert key == CACHE_KEYS[instruction]


@pytest.mark.parametrize("instruction", ACTIONS)
def test_vertex_digest_is_stable(instruction: str) -> None:
    assert compute_step_id(ACTIONS[instruction], "sha256:a") == VERTEX_DIGESTS[instruction]


def test_content_hash_is_stable(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs").chmod(0o755)
    for name in ("a.txt", "docs/b.txt", "docs/c.log"):
        (tmp_path / name).write_text(name)
        (tmp_path / name).chmod(0o644)
    (tmp_path / "link").symlink_to("a.txt")
    root = os.open(tmp_path, os.O_RDONLY)
    try:
        digest = jobs.digest(
            root, "", ["/", "*.txt"], ["**/*.log"], keeps_parents=False, with_owners=False
        )
    finally:
        os.close(root)

    assert digest == CONTENT_HASH
