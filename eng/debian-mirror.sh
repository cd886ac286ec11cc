#!/usr/bin/env bash
# Prints the address of Debian's package server: DEBIAN_MIRROR, or the one in this machine's apt sources.
#
#   eng/debian-mirror.sh            the main archive
#   eng/debian-mirror.sh security   the security updates. If the sources have none, it is the main archive's address with "-security"
set -euo pipefail
readonly releases='(bookworm|trixie|forky|oldoldstable|oldstable|stable|testing|sid|unstable)'

# apt reads both formats of its sources, but knows a server's label only after `apt-get update`.
# shellcheck disable=SC2016
with_label() { apt-get indextargets --format '$(SITE)' "Label: $1" 2>/dev/null | awk 'NR == 1 { print } END { exit !NR }'; }

# shellcheck disable=SC2016
with_suite() {
  apt-get indextargets --no-release-info --format '$(SITE) $(RELEASE)' 2>/dev/null |
    awk -v suite="^$1\$" '$2 ~ suite && !found++ { print $1 } END { exit !found }'
}

main_archive() {
  # Other vendors name their suites after Debian's releases too, but have none for updates.
  if [[ -n ${DEBIAN_MIRROR:-} ]]; then
    echo "${DEBIAN_MIRROR%/}"
  elif ! with_label Debian && ! with_suite "$releases-updates" && ! with_suite "$releases"; then
    echo "error: this machine's apt sources name no Debian server. Set DEBIAN_MIRROR to the address of one." >&2
    return 1
  fi
}

security_archive() {
  local main
  if [[ -z ${DEBIAN_MIRROR:-} ]] && { with_label Debian-Security || with_suite "$releases-security"; }; then return; fi
  main=$(main_archive)
  echo "$main-security"
}

case ${1:-} in
  "") main_archive ;;
  security) security_archive ;;
  *) echo "usage: eng/debian-mirror.sh [security]" >&2; exit 2 ;;
esac
