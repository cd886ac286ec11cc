#!/usr/bin/env bash
# down.sh - stops only what up.sh and node.sh started, and removes namespaces, cgroups and state. It is idempotent.
. "$(dirname "$0")/lib.sh"

for node in $(node_names); do
  # Frozen processes do not die.
  cgroup_thaw "$node" 2>/dev/null || true
  end_node "$node"
done
for file in "$state"/pids/*; do
  [[ ! -e $file ]] || end_process "$(basename "$file")"
done
# This also works if the state directory has been deleted.
for namespace in $(ip netns list | cut -d' ' -f1 | grep "^$cluster-" || true); do ip netns delete "$namespace"; done
cgroup_remove
rm -rf "$state"
log "the cluster is gone"
