"""Times in a built image's configuration. Source: how BuildKit fills them in."""

from __future__ import annotations

from engine.builder.exporters.core.image_config import finalize_config
from engine.core.images.image_config import History, ImageConfigFile

BASE, ONE, TWO = "2026-01-01T00:00:00Z", "2026-02-01T00:00:00.5Z", "2026-03-01T00:00:00Z"


def made(*history: History, times: tuple[str, ...] = (), epoch: str = "") -> ImageConfigFile:
    """Return a configuration with these steps behind a base image's."""
    config = ImageConfigFile(history=[History(created=BASE, created_by="base"), *history])
    return finalize_config(config, ["d"] * (1 + len(times)), ["", *times], epoch)


def times(config: ImageConfigFile) -> list[str]:
    """Return the steps' times."""
    return [each.created for each in config.history]


def test_layers_have_the_times_at_which_they_were_made() -> None:
    config = made(History(created_by="RUN a"), History(created_by="RUN b"), times=(ONE, TWO))

    assert [BASE, ONE, TWO] == times(config)
    assert TWO == config.created
    assert ["d", "d", "d"] == config.rootfs.diff_ids


def test_a_step_without_a_layer_has_the_time_of_the_next_new_layer_or_the_last() -> None:
    empty = History(created_by="ENV", empty_layer=True)

    config = made(empty, History(created_by="RUN"), empty, times=(ONE,))

    assert [BASE, ONE, ONE, ONE] == times(config)


def test_an_image_of_labels_alone_is_as_old_as_its_base() -> None:
    config = made(History(created_by="LABEL a=b", empty_layer=True))

    assert [BASE, BASE] == times(config)
    assert BASE == config.created


def test_nothing_is_younger_than_the_epoch_of_the_sources() -> None:
    config = made(History(created_by="RUN"), times=(TWO,), epoch=ONE)

    assert [BASE, ONE] == times(config)
    assert ONE == config.created


def test_an_image_of_nothing_has_no_time() -> None:
    config = finalize_config(ImageConfigFile(history=[History(empty_layer=True)]), [], [])

    assert "" == config.created
