# shellcheck shell=bash
# The part of bundlegen's installer that only golden images need: the verbs bake, hygiene and firstboot.
#
# install.sh sources this script for those verbs after checking its SHA-256 against MANIFEST. The script is identical in
# every bundle that contains it.
