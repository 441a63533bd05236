"""Hazards go to the standard error, so that scripts read the same standard output."""

from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.client.output.hazards import print_hazards


def test_hazard_is_printed_with_its_remedy_on_the_standard_error(capsys):
    hazard = Hazard(
        Kind=HazardKind.DATA, Object="service shop_db", Message="it moves\x1b[2J", Remedy="pin it"
    )

    print_hazards([hazard])

    expected = "Warning (data): service shop_db: it moves\\x1b[2J\n  Remedy: pin it\n"
    assert tuple(capsys.readouterr()) == ("", expected)


def test_only_a_hazard_that_blocks_is_called_one(capsys):
    print_hazards([Hazard(Kind="data", Object="service db", Message="m", Remedy="r", Name="n")])

    assert capsys.readouterr().err == "Hazard (data): service db: m\n  Remedy: r\n  Name: n\n"
