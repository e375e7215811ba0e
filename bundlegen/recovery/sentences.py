"""Sentences about one host, which the text of a diagnosis merges if it has the same one for several hosts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Self


class HostSentence(str):  # noqa: SLOT000
    """The sentence ``before``, ``host``, ``after``.

    Attributes:
        topic: What sentences share if they say the same about their hosts. By default, it is all their other words.
    """

    before: str
    host: str
    after: str
    topic: tuple[str, ...]

    def __new__(cls, before: str, host: str, after: str, topic: tuple[str, ...] = ()) -> Self:
        """Join the parts, and keep them for :func:`merge_sentences`."""
        sentence = super().__new__(cls, before + host + after)
        sentence.before, sentence.host, sentence.after = before, host, after
        sentence.topic = (before, *(topic or [after]))
        return sentence


def merge_sentences(sentences: Iterable[str], hosts: Sequence[str]) -> list[str]:
    """Replace the sentences about ``hosts`` that share a topic with one that names all their hosts."""
    unique = list(dict.fromkeys(sentences))
    groups: dict[tuple[str, ...], dict[str, HostSentence]] = {}
    for sentence in unique:
        if isinstance(sentence, HostSentence) and sentence.host in hosts:
            groups.setdefault(sentence.topic, {}).setdefault(sentence.host, sentence)
    for group in groups.values():
        first, *others = group.values()
        if others:
            names = ", ".join(host for host in hosts if host in group)
            details = "" if all(other.after == first.after for other in others) else f" (Details from {first.host}.)"
            each = f"{first.before}each" if first.before else "Each"
            unique[unique.index(first)] = f"{each} of {names}{first.after}{details}"
            unique = [sentence for sentence in unique if sentence not in others]
    return unique
