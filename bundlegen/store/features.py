"""The marks that keep earlier releases from mistaking a store's newer CA features for damage."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from bundlegen.store import history_file, store_json
from bundlegen.store.entries import Feature, FeatureEntry
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON, replace_private_file


def record_features(store: Path, history: History, features: Collection[Feature]) -> None:
    """Note in the history that the store uses ``features``. The caller must hold the store's lock."""
    new_features = [feature for feature in features if feature not in history.features]
    if not new_features:
        return
    raise_store_format(store)
    history_file.append_history(store, [FeatureEntry(name=feature) for feature in new_features])


def raise_store_format(store: Path) -> None:
    """Make bundlegen 0.1, which does not read the history, refuse the store. The caller must hold the store's lock."""
    info = store_json.load_store_info(store / STORE_JSON, store.name)
    if info is not None and info.format != store_json.FEATURES_FORMAT:
        marked_info = info.model_copy(update={"format": store_json.FEATURES_FORMAT})
        replace_private_file(store / STORE_JSON, marked_info.to_json())
