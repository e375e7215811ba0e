#!/bin/bash
# Resolve the Git conflicts in a store's .jsonl files by keeping the lines of both sides. Run it next to pki/.
# A file that Git encrypts gets no conflict markers, so an editor cannot do this.
set -euo pipefail

for file in $(git diff --name-only --relative --diff-filter=U -- 'pki/*.jsonl'); do
  for side in 1 2 3; do
    git cat-file --filters ":${side}:./${file}" > ".side${side}"
  done
  git merge-file --union --stdout .side2 .side1 .side3 > "${file}"
  git add "${file}"
  rm .side[123]
done
