"""The merging of sentences that a diagnosis has for several hosts."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from bundlegen.recovery.result import Target

_TOKEN: Final = re.compile(r"\w+(?:-\w+)*|.", re.DOTALL)


def is_same_but_for_host(first: str, second: str, hosts: tuple[Target, Target]) -> bool:
    """Return whether two texts differ only in their hosts, and in the numbers that they quote as evidence.

    The first quotation is the evidence, whose times and sizes vary. Any later one is a remedy, which must be the same.
    """
    return _generalize(first, second, hosts) is not None


def merge_sentences(sentences: Sequence[str], hosts: Sequence[Target]) -> list[str]:
    """Replace the sentences that differ only in their host with one that names all of those hosts."""
    pending, merged = list(dict.fromkeys(sentences)), []
    while pending:
        sentence = pending.pop(0)
        for host in (host for host in hosts if host.name and host.name in sentence):
            twins = {
                other.name: (text, parts)
                for text in pending
                for other in hosts
                if other != host and other.name and other.name in text
                if (parts := _generalize(sentence, text, (host, other))) and len(parts) > 1
            }
            if twins:
                pending = [text for text in pending if text not in (twin for twin, _ in twins.values())]
                _, (start, *rest) = next(iter(twins.values()))
                is_exact = all(name.join([start, *rest]) == text for name, (text, _) in twins.items())
                names = ", ".join(other.name for other in hosts if other == host or other.name in twins)
                sentence = f"{start}{'each' if start else 'Each'} of {names}{host.name.join(rest)}"
                sentence += "" if is_exact and len(rest) == 1 else f" (Details from {host.name}.)"
                break
        merged.append(sentence)
    return merged


def _generalize(first: str, second: str, hosts: tuple[Target, Target]) -> list[str] | None:
    """Split ``first`` wherever the two texts name their own hosts, or return None if they differ in more than that."""
    parts, quotation_marks = [""], 0
    own, other = (host.name for host in hosts)
    while (ours := _TOKEN.match(first)) and (theirs := _TOKEN.match(second)):
        if own != other and first.startswith(own) and second.startswith(other):
            parts.append("")
            first, second = first.removeprefix(own), second.removeprefix(other)
            continue
        is_number = all(re.search(r"\d", token[0]) for token in (ours, theirs))
        if ours[0] != theirs[0] and not (is_number and quotation_marks == 1):
            return None
        # The evidence may contain quotation marks of its own, and ends with one before a period.
        quotation_marks += first.startswith('".' if quotation_marks else '"')
        parts[-1] += ours[0]
        first, second = first[ours.end() :], second[theirs.end() :]
    return None if first or second else parts
