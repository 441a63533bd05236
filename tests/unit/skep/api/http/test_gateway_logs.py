"""The query parameters of the access log."""

import pytest

from skep.api.errors import InvalidArgument
from skep.api.gateway_logs import GatewayLogFilter
from skep.api.http.gateway_logs import parse_log_filter, parse_page_request
from skep.api.http.query import Arguments, parse_pairs


def test_filter_has_the_spelling_of_the_log():
    query = b"status=5XX,0&status=404&status=&host=A.test&path=/m%C3%BC%20%2541&slower-than=1.5s"

    assert parse_log_filter(Arguments(parse_pairs(query))) == GatewayLogFilter(
        hosts=frozenset({"a.test"}),
        paths=("/m%C3%BC%20%41",),
        statuses=frozenset({0, 404, *range(500, 600)}),
        slower_than_ms=1500,
    )


@pytest.mark.parametrize(
    ("parse", "name", "value"),
    [
        (parse_log_filter, "status", "5"),
        (parse_log_filter, "status", "50x"),
        (parse_log_filter, "path", "api"),
        (parse_log_filter, "slower-than", "500"),
        (parse_log_filter, "slower-than", "-1s"),
        (parse_log_filter, "host", "a" * 2000),
        (parse_page_request, "start", "1"),
        (parse_page_request, "end", "-1,2"),
        (parse_page_request, "limit", "501"),
    ],
)
def test_invalid_parameter_is_refused(parse, name, value):
    with pytest.raises(InvalidArgument):
        parse(Arguments([(name, value)]))
