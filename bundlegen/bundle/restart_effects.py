"""Restart effects by path, for ``diff``, the change record and the installer.

The rules are derived from the declarations in ``file_table``. They need only a path and the host's bundle.conf, so
they also apply to bundles that were read from disk, including those of older releases.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final, NamedTuple

from bundlegen.bundle import file_table
from bundlegen.bundle.file_declaration import Restart, RestartEffect

__all__ = [
    "EFFECT_DESCRIPTIONS",
    "NO_RESTART",
    "EffectRule",
    "RestartEffect",
    "find_effect_rule",
    "list_restarted_services",
    "load_effect_rules",
    "render_effects_shell_table",
]

NO_RESTART: Final = "none"
EFFECT_DESCRIPTIONS: Final[dict[RestartEffect, str]] = {
    NO_RESTART: "no restart",
    "kubelet": "kubelet restarts; etcd keeps running",
    "etcd": "etcd restarts in its Pod, within seconds",
    "pod": "etcd restarts in a new Pod, within seconds",
}
"""The text that users see for each effect."""

_ANY_PATH: Final = "*"
_SHELL_RUNTIME_EFFECT: Final = "runtime"
"""The installer's name for the effect ``pod`` of a rule that has ``with_runtime``."""


class EffectRule(NamedTuple):
    """The restart effect of the file at one path.

    Attributes:
        path: An absolute path, ``@KEY`` for the path that bundle.conf holds under KEY, or ``*`` for any path.
        effect: What is restarted when the file changes.
        why: The reason for that effect.
        manifest_mode: If set, the rule applies only when MANIFEST_MODE in bundle.conf has this value.
        with_runtime: Whether containerd and kubelet restart too.
    """

    path: str
    effect: RestartEffect
    why: str
    manifest_mode: str | None = None
    with_runtime: bool = False

    def matches(self, path: str, conf: Mapping[str, str]) -> bool:
        """Return whether this rule applies to ``path`` on the host whose bundle.conf is ``conf``."""
        rule_path = conf.get(self.path[1:], "") if self.path.startswith("@") else self.path
        return rule_path in (path, _ANY_PATH) and self.manifest_mode in (None, conf.get("MANIFEST_MODE"))


@cache
def load_effect_rules() -> tuple[EffectRule, ...]:
    """Return a rule for every declared file, followed by one that matches any path.

    The last rule is not a default for new files, because the build rejects an undeclared file. It covers files that
    only another release installs, and files whose own rule is for the other manifest mode.
    """
    restarts: list[tuple[str, Restart]] = [
        (f"@{file.conf_key}" if file.conf_key else str(file.destination), file.restart) for file in file_table.FILES
    ]
    restarts += file_table.PKI_RESTARTS.items()
    restarts.append((_ANY_PATH, file_table.NOT_READ_BY_SERVICES))
    return tuple(EffectRule(path, *restart) for path, restart in restarts)


def find_effect_rule(path: str, conf: Mapping[str, str]) -> EffectRule:
    """Return the first rule that applies to ``path`` on the host whose bundle.conf is ``conf``."""
    return next(rule for rule in load_effect_rules() if rule.matches(path, conf))


def list_restarted_services(effects: Iterable[RestartEffect]) -> tuple[str, ...]:
    """Return the services that ``effects`` restart: ``kubelet``, ``etcd``, both in this order, or neither."""
    services = {"etcd" if effect == "pod" else effect for effect in effects}
    return tuple(name for name in ("kubelet", "etcd") if name in services)


def render_effects_shell_table() -> str:
    """Return the rules as bash arrays for install.sh.

    Files that restart nothing are left to the last rule, which keeps the installer's lookup short.
    """
    rows = ""
    for rule in load_effect_rules():
        if rule.effect != NO_RESTART or rule.path == _ANY_PATH:
            condition = f"MANIFEST_MODE={rule.manifest_mode}" if rule.manifest_mode else "-"
            rows += f"  '{rule.path} {_SHELL_RUNTIME_EFFECT if rule.with_runtime else rule.effect} {condition}'\n"
    runtime_text = f"containerd and kubelet restart; {EFFECT_DESCRIPTIONS['pod']}"
    texts = (*EFFECT_DESCRIPTIONS.items(), (_SHELL_RUNTIME_EFFECT, runtime_text))
    descriptions = "".join(f"  [{effect}]='{text}'\n" for effect, text in texts)
    return (
        "# What is restarted when a file changes. Each row has a path (@KEY is the value of KEY in\n"
        "# bundle.conf), an effect, and a condition on bundle.conf (- for none). The first matching row applies.\n"
        f"readonly EFFECTS=(\n{rows})\n"
        f"declare -rA EFFECT_WORDS=(\n{descriptions})\n"
        "RESTART_EFFECT='' # the result of lookup_restart_effect\n"
    )
