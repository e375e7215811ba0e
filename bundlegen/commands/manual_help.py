"""``bundlegen help [TOPIC]``, which shows the manual."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import PurePosixPath
from typing import Final

from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.help import render_command_help
from bundlegen.commands.reference import render_generated_pages
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.manual.markdown import Section, remove_markup
from bundlegen.manual.options import find_option
from bundlegen.manual.pages import PAGE_GROUPS, load_example_files, load_sections
from bundlegen.manual.search import SearchResult, find_headings, list_keywords, search_sections
from bundlegen.manual.terminal import render_sections
from bundlegen.manual.topics import find_topic, list_task_sections
from bundlegen.spec.finding import did_you_mean
from bundlegen.system.console import Console
from bundlegen.system.pager import show_text

_MIN_WIDTH: Final = 40
_MAX_WIDTH: Final = 100
_MAX_POINTERS: Final = 5
_OTHER_TOPICS: Final = """\
A topic can also be a command, a check, a field, an exit code, or any words or
options to search for:
  bundlegen help renew
  bundlegen help cgroup-driver
  bundlegen help pki.keys
  bundlegen help 11
  bundlegen help database space exceeded

In the manual, [help TOPIC] stands for the command: bundlegen help TOPIC"""


def show_help(words: Sequence[str], console: Console) -> int:
    """Show the list of topics, or the topic that ``words`` name.

    Raises:
        UsageError: The manual has nothing about the topic.
    """
    topic = " ".join(word for word in words if word not in ("--help", "-h", "--")).strip()
    files = load_example_files()
    file_names = [name for name in files if topic.removeprefix("examples/") in (name, PurePosixPath(name).name)]
    if file_names:
        console.print_result(files[file_names[0]].removesuffix("\n"))
    else:
        show_text(_render_answer(topic) if topic else _render_index(list(files)), console)
    return EXIT_OK


def _render_index(file_names: Sequence[str]) -> str:
    lines = ["Usage: bundlegen help TOPIC", "For the list of commands, run: bundlegen --help"]
    for heading, pages in PAGE_GROUPS.items():
        lines += ["", f"{heading}:", *(f"  {name:<21}{summary}" for name, summary in pages.items())]
    lines += ["", _OTHER_TOPICS, "", "To write out a file that the manual uses:"]
    lines += [f"  bundlegen help {name} > {PurePosixPath(name).name}" for name in file_names]
    return "\n".join(lines)


def _render_answer(question: str) -> str:
    """Render the topic that ``question`` or its keywords name, or else the results of a search for it."""
    width = max(_MIN_WIDTH, min(shutil.get_terminal_size().columns, _MAX_WIDTH))
    sections = load_sections(render_generated_pages())
    # The help of a command describes its options, so "rotate-ca --now" needs no search.
    command = " ".join(word for word in question.split() if not word.startswith("-"))
    answer = (
        _render_option(sections, question, width)
        or _render_topic(sections, command if command in COMMAND_DEFINITIONS else question, width)
        or _render_topic(sections, " ".join(list_keywords(question)), width)
        or _render_search(sections, question, width)
    )
    if not answer:
        names = [*COMMAND_DEFINITIONS, *(name for pages in PAGE_GROUPS.values() for name in pages)]
        hint = did_you_mean(question, names, "to list the topics, run: bundlegen help")
        raise UsageError(f"the manual has nothing about {question!r}", hint=hint)
    return answer


def _render_option(sections: Sequence[Section], option: str, width: int) -> str:
    """Render the descriptions of ``option``, and pointers to the sections that use it. Return "" if it has none."""
    descriptions = find_option(sections, option)
    return _render_results(descriptions, search_sections(sections, option), width) if descriptions else ""


def _render_topic(sections: Sequence[Section], topic: str, width: int) -> str:
    """Render everything that has the name ``topic``. Return "" if nothing does."""
    named = find_topic(sections, topic)
    parts = [render_sections(named, width)] if named else []
    is_command = topic in COMMAND_DEFINITIONS
    shown = {section.topic for section in named}
    related = [section for section in find_headings(list_task_sections(sections), topic) if section.topic not in shown]
    if related and (named or is_command):
        parts.append(_render_pointers("See also:" if named else "In the manual:", related))
    if is_command:
        parts.append(render_command_help(topic))
    return "\n\n".join(parts)


def _render_search(sections: Sequence[Section], question: str, width: int) -> str:
    """Render the best result if it has every keyword, followed by pointers to the next ones."""
    results = search_sections(sections, question)
    if not results:
        return ""
    best = results[0].section
    if not results[0].has_all_keywords:
        return _render_pointers("These sections match best:", _list_best([result.section for result in results]))
    # Subsections are shown with a section, but not with a page's introduction or a table row.
    is_complete_section = best.level > 1 and best in sections
    subsections = find_topic(sections, best.topic)[1:] if is_complete_section else []
    return _render_results([best], results, width, subsections)


def _render_results(
    answers: Sequence[Section], results: Sequence[SearchResult], width: int, subsections: Sequence[Section] = ()
) -> str:
    """Render ``answers`` with their topics, then ``subsections``, and then pointers to the remaining ``results``."""
    labeled = [section._replace(heading=f"{section.heading} [help {section.topic}]") for section in answers]
    parts = [render_sections([*labeled, *subsections], width)]
    shown = {section.topic for section in (*answers, *subsections)}
    if others := [section for section, has_all_keywords in results if has_all_keywords and section.topic not in shown]:
        parts.append(_render_pointers("See also:", _list_best(others)))
    return "\n\n".join(parts)


def _list_best(sections: Sequence[Section]) -> list[Section]:
    """Return the first few sections, counting the rows of one section only once."""
    return list({section.topic: section for section in sections}.values())[:_MAX_POINTERS]


def _render_pointers(title: str, sections: Sequence[Section]) -> str:
    lines = (f"  {remove_markup(section.heading)}\n      bundlegen help {section.topic}" for section in sections)
    return "\n".join([title, *lines])
