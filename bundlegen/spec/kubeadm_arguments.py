"""The ``extraArgs`` in kubeadm's ClusterConfiguration, which are a mapping up to v1beta3 and a list from v1beta4."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

COMPONENTS: Final = ("apiServer", "controllerManager", "scheduler")
LINK_FLAGS: Final = ("etcd-cafile", "etcd-certfile", "etcd-keyfile", "etcd-servers")
"""The flags of the API server that follow from the members. kubeadm would prefer those in ``extraArgs``."""


def get_extra_args(configuration: Mapping[str, Any], component: str) -> Any:
    """Return a component's ``extraArgs`` as they were written, or None."""
    section = configuration.get(component)
    return section.get("extraArgs") if isinstance(section, dict) else None


def get_flag_values(configuration: Mapping[str, Any], component: str) -> dict[str, str]:
    """Return the value of each flag in a component's ``extraArgs``. Those of a repeated flag are joined by commas."""
    arguments = get_extra_args(configuration, component)
    if isinstance(arguments, dict):
        return {str(name): str(value) for name, value in arguments.items()}
    values: dict[str, list[str]] = {}
    for item in arguments if isinstance(arguments, list) else ():
        if isinstance(item, dict):
            values.setdefault(str(item.get("name")), []).append(str(item.get("value", "")))
    return {name: ",".join(items) for name, items in values.items()}


def list_link_flags(configuration: Mapping[str, Any]) -> list[str]:
    """Return the flags of the link to etcd that the API server's ``extraArgs`` name."""
    arguments = get_extra_args(configuration, "apiServer")
    names = [*map(_get_name, arguments)] if isinstance(arguments, list | dict) else []
    return [flag for flag in LINK_FLAGS if flag in names]


def drop_link_flags(configuration: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration without the flags of :func:`list_link_flags`."""
    if not list_link_flags(configuration):
        return dict(configuration)
    arguments = get_extra_args(configuration, "apiServer")
    kept = [item for item in arguments if _get_name(item) not in LINK_FLAGS]
    section = {name: value for name, value in configuration["apiServer"].items() if name != "extraArgs"}
    if kept:
        section["extraArgs"] = {name: arguments[name] for name in kept} if isinstance(arguments, dict) else kept
    return {**configuration, "apiServer": section}


def convert_to_common_form(configuration: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration in a form that is the same for both API versions, for comparing them.

    ``timeoutForControlPlane`` is left out, because v1beta4 has no such field, and it affects no running component.
    """
    converted = dict(configuration)
    for component in COMPONENTS:
        if isinstance(section := configuration.get(component), dict):
            converted[component] = {name: value for name, value in section.items() if name != "timeoutForControlPlane"}
            if isinstance(arguments := section.get("extraArgs"), list):
                converted[component]["extraArgs"] = _convert_to_mapping(arguments)
    return converted


def _convert_to_mapping(arguments: list[Any]) -> Any:
    """Return a list of arguments as a mapping, unless it repeats a name or is malformed."""
    names = [_get_name(item) for item in arguments if isinstance(item, dict) and item.keys() == {"name", "value"}]
    if len({name for name in names if isinstance(name, str)}) != len(arguments):
        return arguments
    return {item["name"]: item["value"] for item in arguments}


def _get_name(item: Any) -> Any:
    return item.get("name") if isinstance(item, dict) else item
