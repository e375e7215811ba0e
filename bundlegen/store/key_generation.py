"""Generation of keys in parallel, which can begin before a build asks for them.

OpenSSL releases the GIL while it searches for RSA primes. ECDSA keys are too cheap to benefit from threads.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Final

from bundlegen.pki import entropy
from bundlegen.pki.issuance import RSA_BITS, PrivateKey
from bundlegen.system.workers import available_cpu_count


class KeyPool:
    """The threads that generate RSA keys, and the keys that nobody has taken yet. Each key is handed out once."""

    def __init__(self, executor: ThreadPoolExecutor) -> None:
        self._executor = executor
        self._spare_keys: defaultdict[str, deque[Future[PrivateKey]]] = defaultdict(deque)

    def prepare(self, algorithm: str) -> None:
        """Begin to generate a key that will probably be needed."""
        if algorithm in RSA_BITS:
            self._spare_keys[algorithm].append(self._executor.submit(entropy.generate_key, algorithm))

    def reserve(self, algorithm: str) -> Callable[[], PrivateKey]:
        """Return a function that waits for a new key."""
        if not self._spare_keys[algorithm]:
            self.prepare(algorithm)
        keys = self._spare_keys[algorithm]
        return keys.popleft().result if keys else partial(entropy.generate_key, algorithm)


_CURRENT: Final[ContextVar[KeyPool | None]] = ContextVar("key_pool", default=None)


@contextmanager
def use_key_pool(jobs: int | None) -> Iterator[KeyPool]:
    """Provide a pool with ``jobs`` threads (default: one per CPU), or else the pool of an enclosing block."""
    executor = ThreadPoolExecutor(jobs or available_cpu_count(), thread_name_prefix="key")
    pool = _CURRENT.get() or KeyPool(executor)
    token = _CURRENT.set(pool)
    try:
        yield pool
    finally:
        _CURRENT.reset(token)
        executor.shutdown(cancel_futures=True)


def generate_keys(algorithms: Sequence[str], jobs: int | None = None) -> Generator[PrivateKey]:
    """Yield a new key for each algorithm, in order."""
    with use_key_pool(jobs) as pool:
        for wait_for_key in [pool.reserve(algorithm) for algorithm in algorithms]:
            yield wait_for_key()
