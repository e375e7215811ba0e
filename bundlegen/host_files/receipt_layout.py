"""Restoration of a receipt's white space, which its digest covers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from bundlegen.host_files.pasted_json import LINE_BREAK
from bundlegen.record.receipts import has_valid_digest


def restore_receipt(tokens: Sequence[str]) -> str:
    """Return the text of a receipt as its host wrote it, if the digest confirms that, and else in the usual layout."""
    text = _format_tokens(_remove_wraps(tokens))
    return text if has_valid_digest(text) else _format_tokens(_break_like_installer(tokens))


def _remove_wraps(tokens: Sequence[str]) -> Iterator[str]:
    """Yield the tokens, without the line breaks in places where no host starts a line."""
    yield tokens[0]
    for previous, token, following in zip(tokens, tokens[1:], [*tokens[2:], ""], strict=False):
        if token != LINE_BREAK or previous in ("{", "[", ",") or following in ("}", "]"):
            yield token


def _break_like_installer(tokens: Sequence[str]) -> Iterator[str]:
    """Yield the tokens with the line breaks of templates/shared/steps/receipt.sh, which all releases share."""
    keys: list[str] = []  # The key of each open object or array.
    last_key = ""
    for token, following in pairwise([*(token for token in tokens if token != LINE_BREAK), ""]):
        yield token
        if following == ":":
            last_key = token
        elif token in ("{", "["):
            keys.append(last_key)
        elif token in ("}", "]"):
            del keys[-1:]
        is_list_item = following == "{" and keys[-1:] in (['"changed"'], ['"keys"'])
        if len(keys) == 1:
            if token in ("{", ",") or following == "}":
                yield LINE_BREAK
        elif token in ("[", ",") and (is_list_item or following == '"signedBy"'):
            yield LINE_BREAK


def _format_tokens(tokens: Iterator[str]) -> str:
    """Join tokens. A line is indented by two spaces more than the line on which its object or array starts."""
    parts: list[str] = []
    indents: list[int] = []
    indent = 0
    for token, following in pairwise([*tokens, ""]):
        parts.append(token)
        if token == LINE_BREAK:
            # The limit keeps a deeply nested file from growing quadratically.
            indent = min(indents[-1] + (0 if following in ("}", "]") else 2), 20)
            parts.append(" " * indent)
        elif token in ("{", "["):
            indents.append(indent)
        elif token in ("}", "]"):
            indents.pop()
        elif token in (":", ",") and following != LINE_BREAK:
            parts.append(" ")
    return "".join(parts) + "\n"
