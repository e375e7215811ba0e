# shellcheck shell=bash
# The part of bundlegen's installer that only golden images need: the verbs bake, hygiene and firstboot.
#
# SPDX-License-Identifier: Apache-2.0
# This script is part of bundlegen, and is licensed under the Apache License, Version 2.0. It comes without warranty.
#
# install.sh sources this script for those verbs after checking its SHA-256 against MANIFEST. The script is identical in
# every bundle that contains it.
