"""The certificate that members of all releases must derive alike."""

from hashlib import sha256

from skep.postgres_member.credentials import derive_certificate


def test_certificate_depends_only_on_the_secret_and_the_hosts():
    certificate, _ = derive_certificate(b"secret", ["shop_db-1"])

    assert sha256(certificate.encode()).hexdigest()[:16] == "9fc2349bcd2de150"
    assert derive_certificate(b"other", ["shop_db-1"])[0] != certificate
