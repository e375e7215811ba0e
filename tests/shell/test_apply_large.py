"""`bundlegen-apply` with a bundle that is larger than the part that it copies to memory."""

from tests.support.shell.signature_enforcement import DAMAGED, SignatureRequiringHost
from tests.support.shell.signing import sign_directory

BUFFER_BYTES = 16 << 20


def test_signature_covers_the_bytes_beyond_the_buffer(host, stub, keys):
    target = SignatureRequiringHost(host, stub, keys)
    bundle = target.put_signed_bundle()
    # The container images follow the payload.
    content = bundle.read_bytes() + bytes(BUFFER_BYTES)
    bundle.write_bytes(content)
    sign_directory(target.stick, keys)
    result = target.apply("preflight")
    assert result.returncode == 0, result.stdout + result.stderr
    bundle.write_bytes(content[:-1] + b"x")
    assert target.apply("preflight").returncode == DAMAGED
