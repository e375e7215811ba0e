"""A certificate and its key change in one step, and end as plain files."""

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.functions import run_with_functions

NAMES = ("peer.crt", "peer.key", "server.crt", "server.key")
# The subshell ends before the program with the given number, as if the power had failed. Like that of uutils, mv
# refuses a link to the file that it would replace, and does not replace a link to a directory.
INTERRUPTED = """
CONF[PKI_DIR]=$1 steps=$2
flush_paths() { :; }
for program in ln mkdir rm; do
  eval "${program}() { ((steps-- > 0)) || exit 0; command ${program} \\"\\$@\\"; }"
done
mv() {
  ((steps-- > 0)) || exit 0
  if [[ -d $4 || (-L $3 && $3 -ef $4) ]]; then return 1; fi
  command mv "$@"
}
(place_staged_files "$1"/etcd/{peer,server}.{crt,key} && echo complete)
cat "$1"/etcd/{peer,server}.{crt,key}
steps=99
finish_pair_switches
"""


def test_all_files_are_old_or_all_are_new_wherever_the_switch_is_interrupted(tmp_path):
    seen = set()
    for steps in range(99):
        directory = tmp_path / str(steps) / "etcd"
        directory.mkdir(parents=True)
        for name in NAMES:
            (directory / name).write_text("old\n")
            (directory / f".{name}.bundlegen").write_text("new\n")
        lines = run_with_functions(build_install_script(), INTERRUPTED, directory.parent, steps)
        (content,) = {*lines[-4:], *((directory / name).read_text().strip() for name in NAMES)}
        assert not [path for path in directory.iterdir() if path.is_symlink() or path.is_dir()]
        seen.add(content)
        if lines[0] == "complete":
            break
    assert (seen, content, sorted(path.name for path in directory.iterdir())) == ({"old", "new"}, "new", list(NAMES))
