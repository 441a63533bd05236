"""The fault "off for months": all machines return after their certificates have expired."""

from contextlib import contextmanager

from tests.chaos.machines import FaultyMachine

_DAYS_OFF = 100


@contextmanager
def switch_off_for_months(machine, others, _chance):
    """Cut the power, and leave all clocks ahead for good."""
    machines = machine, *others
    for node in machines:
        node.cut_off()
    FaultyMachine.skipped_s += _DAYS_OFF * 86400
    for node in machines:
        node.power_off()
        node.set_clock(0)
    for node in machines:
        node.power_on()
    yield
