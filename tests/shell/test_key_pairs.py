"""A certificate and its key change in one step, and end as plain files."""

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.functions import run_with_functions

NAMES = ("peer.crt", "peer.key", "server.crt", "server.key")
# The subshell ends before the system call with the given number, as if the power had failed. Like those of uutils, mv
# refuses a link to the file that it would replace, and ln -f deletes the link first. An early mv also does not replace
# a link to a directory.
INTERRUPTED = """
CONF[PKI_DIR]=$1 steps=$2 uutils=$3
flush_paths() { :; }
for program in mkdir rm; do
  eval "${program}() { ((steps-- > 0)) || exit 0; command ${program} \\"\\$@\\"; }"
done
ln() {
  if [[ $1 == -sfT ]]; then rm -f "$3"; fi
  ((steps-- > 0)) || exit 0
  command ln "$@"
}
mv() {
  ((steps-- > 0)) || exit 0
  if [[ (-d $4 && ${uutils} == early) || (-L $3 && $3 -ef $4) ]]; then return 1; fi
  command mv "$@"
}
(place_staged_files "$1"/etcd/{peer,server}.{crt,key} && echo complete)
cat "$1"/etcd/{peer,server}.{crt,key} 2> /dev/null || echo dangling
steps=99
finish_pair_switches
"""


@pytest.mark.parametrize("uutils", ["early", "recent"])
def test_all_files_are_old_or_all_are_new_wherever_the_switch_is_interrupted(tmp_path, uutils):
    seen = set()
    for steps in range(99):
        directory = tmp_path / str(steps) / "etcd"
        directory.mkdir(parents=True)
        for name in NAMES:
            (directory / name).write_text("old\n")
            (directory / f".{name}.bundlegen").write_text("new\n")
        lines = run_with_functions(build_install_script(), INTERRUPTED, directory.parent, steps, uutils)
        # With early uutils, there is a moment after which only the next run can bring the previous pairs back.
        contents = ["old"] if (uutils, lines) == ("early", ["dangling"]) else lines[-4:]
        (content,) = {*contents, *((directory / name).read_text().strip() for name in NAMES)}
        assert not [path for path in directory.iterdir() if path.is_symlink() or path.is_dir()]
        seen.add(content)
        if lines[0] == "complete":
            break
    assert (seen, content, sorted(path.name for path in directory.iterdir())) == ({"old", "new"}, "new", list(NAMES))
