"""The paths of a context that a Dockerfile reads."""

import pytest

from skep.client.builds.core.used_paths import list_used_paths


@pytest.mark.parametrize(
    ("dockerfile", "paths"),
    [
        ("COPY a ./b/ /c/../d /dest/", ("a", "b", "d")),
        ("\ufeffcopy --chown=1 a \\\r\n  # comment\r\n\r\n  b /dest\r\n", ("a", "b")),
        ('ADD ["a b", "*.txt", "/dest/"]', ("*.txt", "a b")),
        ("COPY --from=build /out /\nCOPY a $DEST", ("a",)),
        ("ADD https://example.com/f /\nCOPY <<EOF a /f/\ntext\nEOF", ("a",)),
        ("RUN --mount=type=cache,target=/c --mount=source=a,target=/a make", ("a",)),
    ],
)
def test_sources_are_listed(dockerfile, paths):
    assert list_used_paths(dockerfile.encode()) == paths


@pytest.mark.parametrize(
    "dockerfile",
    ["COPY . .", "COPY $A /", 'COPY "a b" /', "COPY **/a /", "RUN --mount=target=. a", "#escape=`"],
)
def test_whole_context_is_used_if_in_doubt(dockerfile):
    assert list_used_paths(dockerfile.encode()) == ()
