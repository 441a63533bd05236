"""The lag, and episodes of overload."""

from manager.overload.core.lag import LagMeter


def _record(meter: LagMeter, waits_s: list[float], start_s: float = 0) -> None:
    for now_s, wait_s in enumerate(waits_s):
        meter.record(wait_s, start_s + now_s)


def test_one_stall_is_no_episode_but_the_manager_counts_as_behind() -> None:
    meter = LagMeter()

    _record(meter, [30, 0, 0])

    assert (meter.lag_s, meter.is_overloaded, meter.is_behind) == (0, False, True)


def test_load_in_waves_is_one_episode() -> None:
    meter = LagMeter()
    _record(meter, [2] * 5)
    assert (meter.lag_s, meter.is_overloaded) == (2, True)

    _record(meter, [0] * 9, start_s=5)
    assert (meter.lag_s, meter.is_overloaded) == (0, True)
    _record(meter, [0] * 9, start_s=14)

    assert (meter.is_overloaded, meter.is_behind) == (False, False)
