#!/usr/bin/env bash
# load.sh ARCHIVE... - imports OCI or Docker archives on all running nodes. Other nodes import them when they boot.
. "$(dirname "$0")/lib.sh"

imports=()
for archive in "$@"; do
  ln -f "$archive" "$state/images/" 2>/dev/null || cp "$archive" "$state/images/"
done
for node in $(node_names); do
  pid_of "$node" >/dev/null || continue
  # Copy to the node's disk, because the node cannot see this machine's files.
  # A node imports one archive at a time, so that it unpacks their common layers only once.
  for archive in "$@"; do
    ln -f "$state/images/$(basename "$archive")" "$state/nodes/$node/disk/var/lib/colo-images/"
    in_node "$node" bash /colo/cluster/node-init.sh import "/var/lib/colo-images/$(basename "$archive")"
  done &
  imports+=($!)
done
for import in "${imports[@]}"; do wait "$import"; done
