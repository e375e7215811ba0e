"""The `--allow` option of `hygiene`."""

import pytest

from tests.support.shell.image_hygiene import PRIVATE_KEY_PEM, baked, baked_once, run_hygiene

__all__ = ["baked", "baked_once"]


def test_allow_exempts_only_exact_path(baked, tmp_path):
    for name in ("test.key", "test.key.old"):
        (baked / "opt").mkdir(exist_ok=True)
        (baked / "opt" / name).write_text(PRIVATE_KEY_PEM)
    result = run_hygiene(baked, tmp_path / "work", "hygiene", "--allow", "/opt/test.key", "--allow", "/srv/none")
    assert result.returncode == 11
    (baked / "opt/test.key.old").unlink()
    result = run_hygiene(baked, tmp_path / "work", "bake", "--check", "--allow", "/opt/test.key")
    assert result.returncode == 0, result.stdout
    assert "warning" not in result.stderr


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("hygiene", "--allow", "opt/key"), "expected an absolute path"),
        (("hygiene", "--allow", "/opt/../etc"), "expected an absolute path"),
        (("hygiene", "--allow", "/opt/*"), "expected an absolute path"),
        (("bake", "--allow", "/opt/key"), "--allow can only be used with: hygiene"),
    ],
)
def test_invalid_allow_is_usage_error(baked, tmp_path, args, message):
    result = run_hygiene(baked, tmp_path / "work", *args)
    assert (result.returncode, message in result.stderr) == (2, True), result.stderr
