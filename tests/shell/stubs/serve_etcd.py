"""Entry point of the fake etcd, which is a separate module so that Python can cache its bytecode."""

import fake_etcd  # type: ignore[import-not-found]  # noqa: F401  # A sibling module in the sandbox.
