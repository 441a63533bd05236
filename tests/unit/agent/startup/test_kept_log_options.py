"""The `kept-logs` key of daemon.json."""

import pytest

from agent.startup.kept_log_options import KeptLogsOption, to_kept_log_settings
from engine.settings import KeptLogSettings
from skep.api.errors import InvalidArgument


def test_empty_option_has_the_defaults():
    assert to_kept_log_settings(KeptLogsOption()) == KeptLogSettings()


@pytest.mark.parametrize(
    "fields", [{"max_age": "7"}, {"max_age": "0"}, {"max_size": "500"}, {"max_size": "10%"}]
)
def test_invalid_limit_is_refused(fields):
    with pytest.raises(InvalidArgument, match=r'kept-logs: max-.*set "enabled" to false'):
        to_kept_log_settings(KeptLogsOption(**fields))
