"""The end of an output keeps the error above a stack trace."""

import pytest

from skep.process.stack_traces import take_last_lines

FRAMES = {
    "Java": "\tat org.keycloak.Main.start(Main.java:{})",
    "Ruby": "\tfrom /usr/lib/ruby/fileutils.rb:{}:in `mkdir_p'",
    "rake": "/usr/share/redmine/Rakefile:{}:in `<top (required)>'",
    "Node.js": "    at Module._load (node:internal/modules/cjs/loader:{}:12)",
    "PHP": "#{} /var/lib/mediawiki/index.php(58): wfIndexMain()",
    "Go": "net/http.(*conn).serve(0xc000{}, {{0x9a8f60, 0xc0001a2000}})",
}


@pytest.mark.parametrize("language", FRAMES)
def test_error_above_a_long_stack_trace_is_kept(language):
    frames = [FRAMES[language].format(number) for number in range(60)]

    lines = take_last_lines(["starting", "error: permission denied", *frames], 6)

    assert lines == ["error: permission denied", *frames[:2], "    ... 56 more lines", *frames[-2:]]


def test_output_that_fits_stays_whole():
    lines = ["error", *(FRAMES["Java"].format(number) for number in range(19))]

    assert take_last_lines(lines, 20) == lines


def test_other_output_keeps_its_last_lines():
    lines = [f"12:00:{second} GET / (cached)" for second in range(30)]

    assert take_last_lines(lines, 20) == lines[10:]
