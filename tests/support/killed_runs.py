"""Running code in a child process that is killed before a chosen call."""

from __future__ import annotations

import os
import signal
import warnings
from collections.abc import Callable, Mapping, Sequence
from types import ModuleType
from typing import Any


def run_until_killed(
    action: Callable[[], object], counted_calls: Mapping[ModuleType, Sequence[str]], step: int
) -> bool:
    """Run ``action`` in a child process, and send it SIGKILL before counted call number ``step``.

    Args:
        action: The code to run. It must not raise an exception.
        counted_calls: The names of the functions whose calls count, by module.
        step: The number of the call, from 1.

    Returns:
        False if the action finished in fewer calls.
    """
    with warnings.catch_warnings():
        # Python 3.12 and later warn about forking with threads. That is safe here: the child ends with os._exit().
        warnings.simplefilter("ignore", DeprecationWarning)
        child = os.fork()
    if child == 0:
        code = 1
        try:
            _install_kill_hook(counted_calls, step)
            action()
            code = 0
        finally:
            os._exit(code)
    _, status = os.waitpid(child, 0)
    assert os.WIFSIGNALED(status) or os.WEXITSTATUS(status) == 0
    return os.WIFSIGNALED(status)


def _install_kill_hook(counted_calls: Mapping[ModuleType, Sequence[str]], step: int) -> None:
    remaining = step

    def count_calls(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **keywords: Any) -> Any:
            nonlocal remaining
            remaining -= 1
            if remaining == 0:
                os.kill(os.getpid(), signal.SIGKILL)
            return function(*arguments, **keywords)

        return call

    for module, names in counted_calls.items():
        for name in names:
            setattr(module, name, count_calls(getattr(module, name)))
