"""The pool of keys, which may begin before the build."""

from itertools import count

from bundlegen.pki import entropy
from bundlegen.store.key_generation import generate_keys, use_key_pool


def test_prepared_key_is_used_once_and_only_for_its_algorithm(monkeypatch):
    numbers = count()
    monkeypatch.setattr(entropy, "generate_key", lambda algorithm: (algorithm, next(numbers)))
    with use_key_pool(1) as pool:
        pool.prepare("RSA-2048")
        keys = [*generate_keys(["RSA-3072", "RSA-2048", "RSA-2048"]), *generate_keys(["RSA-2048", "ECDSA-P256"])]
    assert keys == [("RSA-3072", 1), ("RSA-2048", 0), ("RSA-2048", 2), ("RSA-2048", 3), ("ECDSA-P256", 4)]
