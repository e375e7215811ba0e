"""The shared Jinja2 environment and its quoting filters.

Undefined variables are errors. Autoescaping is off, because each output format has its own quoting filter.
"""

from __future__ import annotations

import re
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any, Final

import yaml

from bundlegen import durations
from bundlegen.system import resources

if TYPE_CHECKING:
    from jinja2 import Environment

_PLAIN_SCALAR: Final = re.compile(r"[A-Za-z/\-][A-Za-z0-9 _./:@=,?&+-]*", re.ASCII)
_SHORT_BOOLEANS: Final = ("y", "Y", "n", "N")
"""The YAML 1.1 booleans that kubeadm and kubelet recognize, but PyYAML does not."""
_GO_NUMBER: Final = re.compile(
    r"""[-+]? (?: 0x[0-9a-f]+ | 0o[0-7]+ | 0b[-+]?[01]+ | (?: \.[0-9]+ | [0-9]+(?:\.[0-9]*)? ) (?: e[-+]?[0-9]+ )? )""",
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)
_UNLIMITED_WIDTH: Final = 1 << 30
_SCALAR_CACHE_SIZE: Final = 256
"""Most scalars are the same for every host, so a small cache avoids most of the YAML parsing."""
_CONF_VALUE: Final = re.compile(r"[^'\\\x00-\x1f\x7f]*")


def _is_go_number(text: str) -> bool:
    """Return whether kubeadm and kubelet take ``text`` for a number if it has no quotes.

    Their parser ignores underscores, and knows more notations than PyYAML, such as 089, 1e3 and 0o17 (go-yaml v2,
    resolve.go). Quoting every string would change the files of existing clusters, and so restart their services.
    """
    return not text.startswith("_") and _GO_NUMBER.fullmatch(text.replace("_", "")) is not None


@lru_cache(maxsize=_SCALAR_CACHE_SIZE)
def format_yaml_scalar(text: str) -> str:
    """Format ``text`` as a YAML string, with quotes unless it is certain to parse back unchanged without them."""
    if (
        _PLAIN_SCALAR.fullmatch(text)
        and text not in _SHORT_BOOLEANS
        and not _is_go_number(text)
        and ": " not in text
        and not text.endswith((" ", ":"))
        and not text.startswith(("- ", "---"))
    ):
        try:
            if yaml.safe_load(text) == text:
                return text
        except yaml.YAMLError:
            pass
    return quote_yaml_scalar(text)


def quote_yaml_scalar(text: str) -> str:
    """Format ``text`` as a double-quoted YAML string."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


@lru_cache(maxsize=_SCALAR_CACHE_SIZE)
def quote_conf_value(text: str) -> str:
    """Enclose ``text`` in single quotes for use as a value in bundle.conf.

    Raises:
        ValueError: ``text`` contains a single quote, a backslash or a control character.
    """
    if not _CONF_VALUE.fullmatch(text):
        raise ValueError(f"bundle.conf cannot hold {text!r}")
    return f"'{text}'"


class _SingleLineDumper(yaml.CSafeDumper):
    """YAML dumper that writes every string on one line.

    The kubelet configuration is a ``.conf`` file in a unit's drop-in directory, so systemd parses it too. A multi-line
    string could contain a line such as ``[Service]``, which systemd would act on regardless of YAML quoting.
    """


def _represent_string(dumper: yaml.CSafeDumper, text: str) -> yaml.ScalarNode:
    """Represent a string in YAML, with its newlines escaped, and with quotes if a reader could mistake its type."""
    style = None
    if "\n" in text or text in _SHORT_BOOLEANS:
        style = '"'
    elif _is_go_number(text):
        style = "'"
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_SingleLineDumper.add_representer(str, _represent_string)


def format_yaml_block(tree: Any) -> str:
    """Serialize ``tree`` as block-style YAML, preserving key order and keeping every string on one line."""
    text: str = yaml.dump(
        tree,
        Dumper=_SingleLineDumper,
        sort_keys=False,
        default_flow_style=False,
        allow_unicode=True,
        width=_UNLIMITED_WIDTH,
    )
    return text


@cache
def get_jinja_environment() -> Environment:
    """Return the Jinja2 environment for all templates. It is created once, so each template is compiled only once."""
    from jinja2 import Environment, FunctionLoader, StrictUndefined  # Many commands, such as status, render nothing.

    environment = Environment(
        loader=FunctionLoader(resources.read_template),
        undefined=StrictUndefined,
        autoescape=False,  # noqa: S701 - the output is YAML, units and shell data, each with its own quoting filter
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        optimized=False,  # Most templates are rendered only a few times, so optimizing costs more than it saves.
    )
    environment.filters |= {
        "scalar": format_yaml_scalar,
        "text": quote_yaml_scalar,
        "duration": durations.format_duration,
        "yaml": format_yaml_block,
        "quoted": quote_conf_value,
    }
    return environment
