"""Small files in the format of Skep's Debian package."""

import io
import tarfile

from skep.client.machines.core.package import Build, PackageInfo, Platform
from tests.fakes.machine import FakeMachine

DEBIAN_12, DEBIAN_13 = Platform("debian12", "amd64"), Platform("debian13", "amd64")


def format_control(info):
    revision = f"Skep-Revision: {info.build.revision}\n" if info.build.revision else ""
    return (
        f"Package: skep\nVersion: {info.build.version}~{info.platform.system}\n"
        f"Architecture: {info.platform.architecture}\n{revision}"
    )


def pack_package(version="0.4.0", revision="bbbbbbb", platform=DEBIAN_12, control=None):
    """Return a package. `control` replaces its control archive."""
    if control is None:
        fields = format_control(PackageInfo(Build(version, revision), platform)).encode()
        member, stream = tarfile.TarInfo("./control"), io.BytesIO()
        member.size = len(fields)
        with tarfile.open(fileobj=stream, mode="w:gz") as tar:
            tar.addfile(member, io.BytesIO(fields))
        control = stream.getvalue()
    members = {b"debian-binary": b"2.0\n", b"control.tar.gz": control, b"data.tar": bytes(1000)}
    return b"!<arch>\n" + b"".join(
        b"%-48b%-10d`\n%b" % (name, len(data), data) + b"\n" * (len(data) % 2)
        for name, data in members.items()
    )


def node_with(name, revision, platform=DEBIAN_12, version="0.4.0"):
    """Return a node that has installed a package, and serves it."""
    node = FakeMachine(name)
    control = format_control(PackageInfo(Build(version, revision), platform))
    node.answers = {"mktemp": "/x", "flock": f"Status: install ok installed\n{control}"}
    node.files["/x/skep.deb"] = pack_package(version, revision, platform)
    return node
