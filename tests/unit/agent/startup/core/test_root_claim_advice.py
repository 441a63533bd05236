"""A data root without its database is refused, with the way back."""

from agent.startup.core.root_claim import DATA_ROOT_MARKER, ForeignDirectory


def test_only_a_former_data_root_of_skep_gets_the_advice_to_create_the_database():
    own, dockers = (
        ForeignDirectory("data-root", "/data", DATA_ROOT_MARKER, [name, "volumes"]).message
        for name in ("layers", "overlay2")
    )

    assert own.endswith("an empty file engine.db brings its volumes back")
    assert dockers.endswith("Choose an empty or new directory as data-root")
