"""Which images a rollback removes."""

from tests.support.shell.decision_tables import assert_decisions


def test_rollback_keeps_the_images_that_a_pod_still_needs():
    setup = """
    POD_MANIFEST=manifests/etcd.yaml; files manifests/; spy_arguments undo_import; prints sandbox_image r.io/pause:1
    without has_managed_binaries is_runtime_removed_by_rollback; given is_live_system
    stub has_runtime_image_with_id '[[ $* == "sha256:1 r.io/etcd:1" ]]'
    pod() { echo "    image: $1" > "${POD_MANIFEST}"; }
    UNDO_LINES=('image r.io/etcd:1' 'image sha256:1' 'image r.io/pause:1')
    """
    table = {
        "": "r.io/etcd:1 sha256:1 r.io/pause:1",
        "UNDO_LINES+=('tag r.io/pause:1 sha256:2 kept')": "r.io/etcd:1 sha256:1",
        "ROLLBACK_ERROR_COUNT=1": "ok",
        "pod r.io/etcd:0": "r.io/etcd:1 sha256:1",
        "pod r.io/etcd:1": "ok",
    }
    for control_plane in (False, True):
        assert_decisions("order_undo_entries; remove_new_images", setup, table, control_plane=control_plane)
