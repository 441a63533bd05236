"""Timestamps in a built image's config. Source: how BuildKit fills them in."""

from __future__ import annotations

from engine.builder.exporters.core.image_config import finalize_config
from engine.images.core.image_config import History, ImageConfigFile

BASE, ONE, TWO = "2026-01-01T00:00:00Z", "2026-02-01T00:00:00.5Z", "2026-03-01T00:00:00Z"


def create_config(
    *history: History, times: tuple[str, ...] = (), epoch: str = ""
) -> ImageConfigFile:
    """Return a finalized config with these history entries after that of a base image."""
    config = ImageConfigFile(history=[History(created=BASE, created_by="base"), *history])
    return finalize_config(config, ["d"] * (1 + len(times)), ["", *times], epoch)


def times(config: ImageConfigFile) -> list[str]:
    """Return the timestamps of the history entries."""
    return [entry.created for entry in config.history]


def test_layers_keep_their_creation_times() -> None:
    config = create_config(
        History(created_by="RUN a"), History(created_by="RUN b"), times=(ONE, TWO)
    )

    assert times(config) == [BASE, ONE, TWO]
    assert config.created == TWO
    assert config.rootfs.diff_ids == ["d", "d", "d"]


def test_empty_layer_entry_gets_the_time_of_the_next_or_last_layer() -> None:
    empty = History(created_by="ENV", empty_layer=True)

    config = create_config(empty, History(created_by="RUN"), empty, times=(ONE,))

    assert times(config) == [BASE, ONE, ONE, ONE]


def test_image_with_only_labels_has_the_time_of_its_base() -> None:
    config = create_config(History(created_by="LABEL a=b", empty_layer=True))

    assert times(config) == [BASE, BASE]
    assert config.created == BASE


def test_source_date_epoch_clamps_all_times() -> None:
    config = create_config(History(created_by="RUN"), times=(TWO,), epoch=ONE)

    assert times(config) == [BASE, ONE]
    assert config.created == ONE


def test_image_without_layers_has_no_creation_time() -> None:
    config = finalize_config(ImageConfigFile(history=[History(empty_layer=True)]), [], [])

    assert config.created == ""
