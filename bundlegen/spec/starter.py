"""A commented specification to start from, out of names and addresses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from bundlegen.addresses import parse_name_and_address, quote_for_message
from bundlegen.errors import Problem, UsageError
from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.validate import validate_spec
from bundlegen.system.jinja import get_jinja_environment

DEFAULT_CLUSTER_NAME: Final = "etcd"
KUBERNETES_VERSION: Final = "v1.31.4"
TEMPLATE: Final = "cluster.yaml.j2"


def render_starter_spec(arguments: Sequence[str], name: str | None = None) -> str:
    """The text of a commented cluster.yaml with hosts given as ``NAME=ADDRESS``, or as rows of a table; its defaults
    come from the models. Raises UsageError with everything that is wrong."""
    called = DEFAULT_CLUSTER_NAME if name is None else name
    hosts = []
    for argument in arguments:
        pair = parse_name_and_address(argument)
        if pair is None:
            raise UsageError(f"{quote_for_message(argument)} is not NAME=ADDRESS", hint="write it like infra0=10.0.0.6")
        hosts.append({"name": pair[0], "address": pair[1]})
    wanted: dict[str, Any] = {"name": called, "kubernetesVersion": KUBERNETES_VERSION, "hosts": hosts}
    checked = validate_spec(wanted)
    if checked.problems:
        places: dict[FieldPath, str] = {
            ("hosts", index): quote_for_message(each) for index, each in enumerate(arguments)
        }
        places["name",] = "--name"
        problems = [
            Problem(places.get(each.path[:2], each.field), "", each.message, each.hint) for each in checked.problems
        ]
        raise UsageError(problems[0].message, problems=problems)
    return (
        get_jinja_environment()
        .get_template(TEMPLATE)
        .render(
            name=called,
            version=KUBERNETES_VERSION,
            oldest=f"1.{OLDEST_MINOR}",
            newest=f"1.{NEWEST_MINOR}",
            hosts=checked.cluster.hosts,
            default=checked.cluster.model_dump(by_alias=True, mode="json"),
        )
    )
