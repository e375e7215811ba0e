"""Exceptions that hygiene is given, path by path."""

import pytest

from tests.support.shell.image_hygiene import PRIVATE_KEY_PEM, baked, baked_once, run_hygiene

__all__ = ["baked", "baked_once"]


def test_one_file_is_let_through_and_no_other(baked, tmp_path):
    for name in ("test.key", "test.key.old"):
        (baked / "opt").mkdir(exist_ok=True)
        (baked / "opt" / name).write_text(PRIVATE_KEY_PEM)
    done = run_hygiene(baked, tmp_path / "work", "hygiene", "--allow", "/opt/test.key", "--allow", "/srv/none")
    assert done.returncode == 11
    (baked / "opt/test.key.old").unlink()
    done = run_hygiene(baked, tmp_path / "work", "bake", "--check", "--allow", "/opt/test.key")
    assert done.returncode == 0, done.stdout
    assert "warning" not in done.stderr


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("hygiene", "--allow", "opt/key"), "expected an absolute path"),
        (("hygiene", "--allow", "/opt/../etc"), "expected an absolute path"),
        (("hygiene", "--allow", "/opt/*"), "expected an absolute path"),
        (("bake", "--allow", "/opt/key"), "--allow can only be used with: hygiene"),
    ],
)
def test_what_cannot_be_allowed(baked, tmp_path, words, said):
    done = run_hygiene(baked, tmp_path / "work", *words)
    assert (done.returncode, said in done.stderr) == (2, True), done.stderr
