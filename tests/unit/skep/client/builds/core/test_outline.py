"""The images that a Dockerfile uses."""

import pytest

from skep.api.types.deploys.stack_builds import BuildSettings
from skep.client.builds.core.outline import read_outline, to_image_source


@pytest.mark.parametrize(
    ("dockerfile", "settings", "images"),
    [
        ("\ufefffrom --platform=$BUILDPLATFORM \\\r\n# why\r\n a:1 as a\r\nFROM A", {}, "a:1"),
        ("# escape=`\nFROM `\n a", {}, "a"),
        ("FROM a AS a\nFROM scratch\nCOPY --from=0 / /\nCOPY --link --from=b / /", {}, "a b"),
        ("FROM a\nRUN --mount=from=b,dst=/b --mount=dst=/c,from=c x --from=d", {}, "a b c"),
        ('ARG N="a" T=1\nARG I=$N:${T}\nFROM $I', {"Args": {"T": "2"}}, "a:2"),
        ("ARG T=1\nFROM ${I:-a:${T}}${T:+-slim}", {"Args": {"I": "undeclared"}}, "a:1-slim"),
        ("FROM a AS one\nFROM b", {"Target": "one"}, "a"),
        ("FROM a AS unused\nFROM b", {}, "b"),
        ("FROM a\nRUN python <<'END'\nfrom b import c\nEND\nCOPY --from=d / /", {}, "a d"),
        ("FROM a\nRUN echo $((1 << n))\nCOPY --from=b / /", {}, "a b"),
        ("FROM a AS one\nFROM one", {"NamedContexts": {"one": "docker-image://b"}}, "b"),
        ("FROM\nCOPY", {}, ""),
    ],
)
def test_outline_lists_the_images_of_the_target(dockerfile, settings, images):
    outline = read_outline(dockerfile.encode(), BuildSettings(**settings))

    assert outline.sources == {*map(to_image_source, images.split())}
