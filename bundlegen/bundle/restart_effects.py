"""What it costs on a host if a file there changes: one table for ``diff``, ``plan``, the record and install.sh. Pure.

The table is ``templates/install/host/effects.txt``. Its facts: a static Pod's UID is a hash of its manifest, so another
manifest is another Pod (kubernetes/pkg/kubelet/config/common.go), which kubelet starts 10 to 15 s after it has stopped
the old one; etcd reads leaf certificates at each handshake, and its CA when it starts (etcd/client/pkg/transport).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from functools import cache
from typing import Final, Literal, NamedTuple, TypeAlias, cast

from bundlegen.system import resources

RestartEffect: TypeAlias = Literal["none", "kubelet", "etcd", "pod"]
NO_RESTART: Final = "none"
EFFECT_DESCRIPTIONS: Final[dict[RestartEffect, str]] = {
    NO_RESTART: "no restart",
    "kubelet": "kubelet restarts; etcd goes on running",
    "etcd": "etcd restarts in its Pod, within seconds",
    "pod": "etcd restarts in a new Pod, within seconds",
}
"""Every effect, as people read it."""


class EffectRule(NamedTuple):
    """One line of the table. ``key`` and ``value``: what bundle.conf must say; empty if the line always counts."""

    path: str
    effect: RestartEffect
    key: str
    value: str
    why: str

    def fits(self, path: str, conf: Mapping[str, str]) -> bool:
        """Whether this line is about the file at ``path`` on the host of ``conf``."""
        wanted = conf.get(self.path[1:], "") if self.path.startswith("@") else self.path
        return fnmatchcase(path, wanted) and (not self.key or conf.get(self.key) == self.value)


@cache
def load_effect_rules() -> tuple[EffectRule, ...]:
    """Every line of the table, in order."""
    rows = []
    for path, effect, condition, *why in resources.read_table_rows("install/host/effects.txt"):
        key, _, value = condition.removeprefix("-").partition("=")
        rows.append(EffectRule(path, cast(RestartEffect, effect), key, value, " ".join(why)))
    return tuple(rows)


def find_effect_rule(path: str, conf: Mapping[str, str]) -> EffectRule:
    """What it costs if the file at ``path`` changes on the host that ``conf``, its bundle.conf, is for."""
    return next(row for row in load_effect_rules() if row.fits(path, conf))


def list_restarted_services(effects: Iterable[RestartEffect]) -> tuple[str, ...]:
    """What is restarted in all, for the ``effects`` of a host's files: of ``kubelet`` and ``etcd``, in this order."""
    wanted = {"etcd" if effect == "pod" else effect for effect in effects}
    return tuple(name for name in ("kubelet", "etcd") if name in wanted)


def render_effects_shell_table() -> str:
    """The table as install.sh holds it: the words of each line but the reason."""
    lines = "".join(
        f"  '{row.path} {row.effect} {f'{row.key}={row.value}' if row.key else '-'}'\n" for row in load_effect_rules()
    )
    words = "".join(f"  [{effect}]='{text}'\n" for effect, text in EFFECT_DESCRIPTIONS.items())
    return (
        "# What it costs if a file changes: path (@KEY: the value of that key of bundle.conf), effect, and what\n"
        "# bundle.conf must say for it to count. The first line that fits decides.\n"
        f"readonly EFFECTS=(\n{lines})\n"
        f"declare -rA EFFECT_WORDS=(\n{words})\n"
        "RESTART_EFFECT='' # what lookup_restart_effect found\n"
    )
