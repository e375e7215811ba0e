"""The steps that edit the specification, so that the next change has exactly the intended members."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from bundlegen.recovery.inputs.site import Site
from bundlegen.steps import OperatorStep
from bundlegen.system.invocation import quote_path

QUOTA_SOURCE: Final = ("", "quota-backend-bytes")
"""The key of that flag in ``Site.sources``."""


class SpecEditor:
    """The state of the specification file during a recovery.

    The commands address lines by number, and never add or delete one. An edit by hand may move the lines, so all later
    edits are made by hand too.
    """

    def __init__(self, site: Site) -> None:
        self._site = site
        self._values = {(host.name, "address"): host.address for host in site.cluster.hosts}
        self._values |= {(host.name, "machineID"): host.machine_id for host in site.cluster.hosts if host.machine_id}
        self._texts = {key: source.text for key, source in site.sources.items()}
        self._listed = dict.fromkeys(host.name for host in site.cluster.hosts)
        self._has_known_layout = True

    def edit_by_hand(self, description: str, expected: str) -> OperatorStep:
        """Return a step in which the operator edits the file."""
        self._has_known_layout = False
        return OperatorStep(place="workstation", description=description, command=None, expected=expected)

    def set_etcd_tag(self, tag: str) -> OperatorStep:
        """Return the step that sets ``etcd.imageTag``."""
        spec, expected = self._site.spec, "The field is set."
        description = f"Set etcd.imageTag to {tag} in {spec}, so that the members keep the etcd that they have."
        if not (self._has_known_layout and self._site.can_append_etcd):
            return self.edit_by_hand(description, expected)
        command = f"printf '\\netcd: {{imageTag: {tag}}}\\n' >> {quote_path(spec)}"
        return OperatorStep(place="workstation", description=description, command=command, expected=expected)

    def set_quota(self, old: int, new: int) -> OperatorStep:
        """Return the step that changes ``quota-backend-bytes`` from ``old``, which may be etcd's default."""
        description = f"Little space can be reclaimed, so set quota-backend-bytes in etcd.extraArgs to {new}"
        if not (self._has_known_layout and self._site.can_append_etcd):
            key = QUOTA_SOURCE if self._texts.get(QUOTA_SOURCE) == str(old) else ("", "")
            return self._edit(key, rf"s/\b{old}\b/{new}/", description)
        section = f'etcd: {{extraArgs: {{quota-backend-bytes: "{new}"}}}}'
        return OperatorStep(
            place="workstation",
            description=f"{description} in {self._site.spec}.",
            command=f"printf '\\n{section}\\n' >> {quote_path(self._site.spec)}",
            expected="No output.",
        )

    def set_members(self, members: Mapping[str, str]) -> Iterator[OperatorStep]:
        """Yield the steps after which ``hosts`` lists exactly these members, with these addresses."""
        for name in [name for name in self._listed if name not in members]:
            del self._listed[name]
            yield self._edit((name, ""), "s/^/#/", f"Leave {name} out of the next change: comment it out under hosts")
        for name, address in members.items():
            if name not in self._listed:
                self._listed[name] = None
                self._values.setdefault((name, "address"), address)
                yield self._edit((name, ""), "s/^#//", f"Put {name} ({self._values[name, 'address']}) back under hosts")
            yield from self.set_value(name, "address", address)

    def set_value(self, host: str, field: str, value: str) -> Iterator[OperatorStep]:
        """Yield the step that changes a field of a member, unless it has that value already or is not set."""
        key = (host, field)
        if self._values.get(key, value) == value:
            return
        pattern = self._texts.get(key, "").replace(".", r"\.")
        self._values[key] = self._texts[key] = value
        yield self._edit(key, rf"s/\b{pattern}\b/{value}/", f"Set the {field} of {host} to {value}")

    def _edit(self, key: tuple[str, str], substitution: str, description: str) -> OperatorStep:
        """Return an edit with sed, or one without a command if the layout of the file does not allow that."""
        source, description = self._site.sources.get(key), f"{description} in {self._site.spec}."
        if source is None or not self._has_known_layout:
            return self.edit_by_hand(description, "The file is changed.")
        is_one_line = source.first_line == source.last_line
        lines = f"{source.first_line}" if is_one_line else f"{source.first_line},{source.last_line}"
        command = f"sed -i '{lines}{substitution}' {quote_path(self._site.spec)}"
        return OperatorStep(place="workstation", description=description, command=command, expected="No output.")
