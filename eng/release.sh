#!/usr/bin/env bash
# `make release`: writes the files of a release into artifacts/release. It publishes nothing. RELEASING.md lists its variables.
#
#   eng/release.sh [STAGE...]     programs, archives, tool, images, chart. The middle three use the output of the first.
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/release/lib.sh"
readonly all=(programs archives tool images chart)

for stage in "$@"; do [[ " ${all[*]} " == *" $stage "* ]] || die "there is no stage '$stage'. The stages are: ${all[*]}"; done
eng/deps.sh release
# A missing tool must not show only after minutes of compiling.
for tool in helm syft; do eng/release/conda.sh "$tool" >/dev/null; done
if (($# == 0)); then
  set -- "${all[@]}"
  rm -rf "${out:?}"/*
fi
rm -f "$out/SHA256SUMS"
for stage in "$@"; do
  SECONDS=0
  "eng/release/$stage.sh"
  say "$stage took $SECONDS s"
done
(cd "$out" && find . -maxdepth 1 -type f -printf '%P\0' | sort -z | xargs -0r sha256sum) >"$staged/SHA256SUMS"
mv "$staged/SHA256SUMS" "$out"
say "the files are in ${out#"$PWD"/}"
