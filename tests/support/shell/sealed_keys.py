"""Sealing of the keys in a test payload."""

from bundlegen.pki import sealed_keys

CODE = sealed_keys.format_unlock_code(0x1234567890ABCDEF1234567890ABCDEF1)


def seal_keys(host, bundle, code=CODE):
    """Encrypt the bundle's keys, and return the bundle followed by the options that unlock it."""
    for path in [name for name in bundle.files if name.endswith(".key")]:
        bundle.files[f"sealed{path}"] = ("0600", sealed_keys.seal(bundle.files[path][1], code, path))
    host.write("/root/code", code)
    return bundle, "--unlock-file", "/root/code"
