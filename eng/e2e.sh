#!/usr/bin/env bash
# Runs the scenarios of tests/cluster/Colo.Cluster (`make e2e`) on a real cluster of three nodes that it makes on this machine: images from
# the Dockerfile, the chart installed by Helm. Afterwards all of it is removed. Needs root. The last line of output is the sum:
# "N passed, N failed".
#
# When all have ended, a scenario that failed is repeated once. If it passes then, it counts as passed and is listed as "flaky: NAME".
#
#   eng/e2e.sh            all of it
#   eng/e2e.sh publish    only builds what goes into the images, and the scenarios
#   eng/e2e.sh run        only runs them, on what was built before
#   eng/e2e.sh possible   says what this machine lacks for it, if anything
#   eng/e2e.sh count      prints the number of selected scenarios
#   eng/e2e.sh again      runs them on the cluster that KEEP=1 left, and leaves it again
#
#   SCENARIO='*Drain*'    only these (patterns, separated by spaces; a leading - excludes)
#   FROM=COMMIT           starts with the images and the chart of that commit, so that an upgrade scenario changes between two builds
#   RELEASE=FOLDER        uses the chart, images and kubectl-colo of `make release`
#   INSTALL=manifest      with RELEASE, applies install.yaml instead. Scenarios that need Helm or other values then fail
#   COLO_STACKED=1        each node runs an etcd member and an API server, so only one node may be down at a time
#   COLO_MACHINE=node3    that node is an emulated machine, and only MachineTests run
#   NODE_LEASE_SECONDS=40 the duration of the kubelets' Leases. 40 is Kubernetes' default
#   KEEP=1                leaves the cluster as it is at the end (tests/cluster/down.sh removes it)
#   PRECOMPILED=1         fills the images with the output of eng/build.sh and eng/precompile.sh, which saves minutes after `make test`
#   CONFIGURATION         Release (default) or Debug
set -euo pipefail
cd "$(dirname "$0")/.."

configuration=${CONFIGURATION:-Release}
results=$PWD/artifacts/e2e
readonly namespace=colo-system release=colo-operator
# All repeats together: four of the longest scenarios.
readonly repeat_seconds=300
readonly program=tests/cluster/Colo.Cluster/bin/$configuration/net11.0/Colo.Cluster network=/run/netns/${COLO_CLUSTER:-colo-e2e}-cp
export COLO_RESULTS=$results COLO_STATE=${COLO_STATE:-$results/cluster} COLO_PROGRAMS

die() { echo "e2e: error: $*" >&2; exit 2; }

[[ -z ${INSTALL:-} || ($INSTALL == manifest && -n ${RELEASE:-} && -z ${FROM:-}) ]] || die "INSTALL must be manifest, with RELEASE and without FROM"
if [[ -n ${RELEASE:-} ]]; then
  charts=("$RELEASE"/colo-operator-*.tgz)
  [[ ${#charts[@]} == 1 && -f ${charts[0]} ]] || die "$RELEASE must contain one release. Run: make release"
  COLO_CHART=$(realpath "${charts[0]}")
  export COLO_CHART COLO_PLUGIN=$results/archive/kubectl-colo
fi

selection=(-class- '*.MachineTests')
if [[ -n ${COLO_MACHINE:-} ]]; then
  selection=(-class '*.MachineTests')
  # QEMU emulates no newer processor.
  export COLO_PATIENCE=${COLO_PATIENCE:-5} INSTRUCTION_SET=x86-64-v3
fi
read -ra patterns <<<"${SCENARIO:-}"
for pattern in "${patterns[@]}"; do
  if [[ $pattern == -* ]]; then selection+=(-method- "${pattern#-}"); else selection+=(-method "$pattern"); fi
done

# The VMs' image is large, so only the scenarios that need it pay for it.
needs_vms() { [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") == *@(.Scenarios.Vm|_a_vm_)* ]]; }

needs_browser() { [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") == *.PageTests.* ]]; }

needs_postgres() { [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") == *.QuickstartTests.* ]]; }

quiet_dotnet() {
  dotnet "$@" -c "$configuration" -v quiet -nologo -clp:NoSummary >"$results/build.log" 2>&1 || { cat "$results/build.log" >&2; exit 1; }
}

publish_into() {
  if [[ ${PRECOMPILED:-} == 1 ]]; then
    mkdir -p "artifacts/publish/$1"
    find "src/$2/bin/$configuration/net11.0" -maxdepth 1 -type f -exec cp -t "artifacts/publish/$1" {} +
  else
    quiet_dotnet publish "src/$2" -p:PublishReadyToRun=true -p:RunAnalyzers=false -o "artifacts/publish/$1"
  fi
}

publish() {
  local start=$SECONDS
  mkdir -p "$results"
  if [[ -n ${RELEASE:-} ]]; then
    quiet_dotnet build tests/cluster/Colo.Cluster
    return
  fi
  rm -rf artifacts/publish
  if [[ ${PRECOMPILED:-} == 1 ]]; then
    eng/build.sh
    eng/precompile.sh
  else
    quiet_dotnet build tests/cluster/Colo.Cluster
    quiet_dotnet build src/Colo.Cli
  fi
  publish_into operator Colo.Operator
  publish_into agent Colo.Agent
  publish_into agent Colo.Keeper
  publish_into agent Colo.Backup
  if needs_vms; then publish_into vm Colo.VmKeeper; fi
  if needs_browser; then eng/ui.sh; quiet_dotnet build src/Colo.Cli; fi
  echo "published in $((SECONDS - start)) s"
}

# Each image keeps its name, and also gets the one that the scenarios use.
unpack_release() {
  local role archive name
  rm -rf "$results/archive" "$results"/images/{operator,agent,vm}.tar
  mkdir -p "$results"/{archive,images}
  tar -xf "$RELEASE"/colo-*-linux-"$(dpkg --print-architecture)".tar.gz -C "$results/archive" --strip-components 1
  for role in operator agent vm; do
    [[ $role != vm || $with_vms == true ]] || continue
    archive=$(realpath "$RELEASE/colo-$role"-*.oci.tar)
    name=$(tar -xOf "$archive" index.json | jq -r '.manifests[0].annotations["io.containerd.image.name"]')
    skopeo copy --quiet --additional-tag "$name" "oci-archive:$archive" "docker-archive:$results/images/$role.tar:localhost/colo-$role:e2e"
  done
}

build_images() {
  ! needs_postgres || tests/cluster/images.sh postgres "$results/images"
  [[ -z ${RELEASE:-} ]] || { unpack_release; return; }
  tests/cluster/images.sh project "$results/images"
  [[ $with_vms == false ]] || tests/cluster/images.sh vm "$results/images"
}

load_images() {
  local roles=(operator agent) archives=() role
  [[ $with_vms == false ]] || roles+=(vm)
  ! needs_postgres || roles+=(postgres)
  for role in "${roles[@]}"; do archives+=("$results/images/$role.tar"); done
  tests/cluster/load.sh "${archives[@]}"
  [[ -z ${FROM:-} ]] || load_older_images
}

# They replace the first tag.
load_older_images() {
  local tree=$PWD/artifacts/upgrade/$FROM
  if [[ ! -e $tree/images/agent.tar ]]; then
    eng/unpack-commit.sh "$FROM"
    RELEASE="" "$tree/eng/e2e.sh" publish
    "$tree/tests/cluster/images.sh" project "$tree/images"
  fi
  tests/cluster/load.sh "$tree"/images/{operator,agent}.tar
}

# The chart as it is, but for where the images are, and for a deletion that does not wait five minutes for a dead node.
install_chart() {
  local chart=${COLO_CHART:-charts/colo-operator} slow=() timeout=$((180 * ${COLO_PATIENCE:-1}))s
  [[ -z ${COLO_PATIENCE:-} ]] || slow=(--set "csi.storageClass.parameters.failover\.heartbeatTimeout=$((3 * COLO_PATIENCE))s"
    --set "agent.extraArgs={$(printf -- "--%s-timeout=$((4 * COLO_PATIENCE))s," peer probe kubernetes)--csi-device-reuse-delay=30s}"
    --set "operator.leaderLease=$((6 * COLO_PATIENCE))s")
  [[ -z ${COLO_MACHINE:-} ]] || slow+=(--set vm.accelerator=auto,operator.nodeSelector.speed=native)
  # The pools are on this machine's disk. By default they take no copy if less than 15 % of it is free.
  (($(stat --file-system --format '100 * %a / %b' "$COLO_STATE") >= 20)) || slow+=(--set-json
    'agent.pools=[{"name":"default","path":"/var/lib/colo/default","mount":"/var/lib/colo","type":"DirectoryOrCreate","minFree":"1Gi"}]')
  if [[ -n ${FROM:-} ]]; then
    chart=artifacts/upgrade/$FROM/charts/colo-operator
    ! grep -q 'freePodsOfLostNodes: false' "$chart/values.yaml" || slow+=(--set csi.freePodsOfLostNodes=true)
  fi
  in_cluster "$COLO_PROGRAMS/helm" install "$release" "$chart" --kubeconfig "$COLO_STATE/admin.kubeconfig" \
    --namespace "$namespace" --create-namespace --wait --timeout "$timeout" \
    --set image.repository=localhost/colo,image.tag=e2e,image.pullPolicy=Never --set operator.deletionGrace=20s \
    --set "vm.enabled=$with_vms,vm.accelerator=tcg,vm.allowedBridges={br-vm}" \
    --set 'vm.serviceSubnets={10.77.0.0/28}' --set 'agent.source.allow={10.88.0.1/32}' \
    --set "agent.extraArgs={--csi-device-reuse-delay=30s}" "${slow[@]}" >"$results/helm.log" 2>&1 ||
    { cat "$results/helm.log" >&2; kubectl -n "$namespace" get pods -o wide >&2; return 1; }
  kubectl -n "$namespace" rollout status "daemonset/$release-agent" --timeout="$timeout" >/dev/null
}

# The machine registers again, without this label.
emulate_node() {
  kubectl label nodes --all speed=native >/dev/null
  tests/cluster/node.sh emulate "$COLO_MACHINE"
}

install_manifest() {
  kubectl apply -f "$RELEASE/install.yaml" >"$results/apply.log"
  kubectl -n "$namespace" rollout status "daemonset/$release-agent" --timeout=240s >/dev/null
}

in_cluster() { nsenter --net="$network" -- "$@"; }
kubectl() { in_cluster "$COLO_PROGRAMS/kubectl" --kubeconfig "$COLO_STATE/admin.kubeconfig" "$@"; }

run_scenarios() {
  in_cluster "$program" -noColor -noLogo -showLiveOutput \
    -result-ctrf "$results/results.json" "${selection[@]}" 2>&1 | tee "$results/scenarios.log"
}

repeat_failed() {
  # A repeated upgrade would no longer start from the older version.
  [[ -e $results/results.json && -z ${FROM:-} ]] || return 0
  eng/repeat.sh "$results/results.json" $((repeat_seconds * ${COLO_PATIENCE:-1})) \
    nsenter --net="$network" -- "$program" >"$results/repeated"
}

# Prints the name, result, duration and measurements of each scenario.
print_table() {
  local name status seconds
  printf '\n'
  while IFS=$'\t' read -r name status seconds; do
    printf '%s|%s|%s s|%s\n' "${name//_/ }" "$status" "$seconds" "$(paste -sd';' "$results/notes/$name" 2>/dev/null | sed 's/;/; /g')"
  done < <(jq -r '.results.tests[] | [(.name | split(".")[-1]), .status, (.duration / 1000 | floor)] | @tsv' "$results/results.json") |
    { echo 'scenario|result|took|measured'; cat; } | column -t -s '|'
}

# All containers' logs are on the nodes' disks.
collect_logs() {
  local node
  for node in "$COLO_STATE"/nodes/*/; do
    [[ -d $node ]] || continue
    mkdir -p "$results/logs/$(basename "$node")"
    cp -rL "$node"/disk/var/log/{pods,node} "$results/logs/$(basename "$node")/" 2>/dev/null || true
  done
  cp -r "$COLO_STATE/logs" "$results/logs/control-plane" 2>/dev/null || true
}

clean_up() {
  local status=$?
  trap - EXIT INT TERM
  collect_logs
  if [[ ${KEEP:-} == 1 ]]; then
    echo "The cluster is still running (see tests/cluster/README.md). Remove it with tests/cluster/down.sh."
  else
    tests/cluster/down.sh 2>>"$results/cluster.log" || status=1
  fi
  print_sum || status=1
  exit "$status"
}

print_sum() {
  local passed=0 failed=1 flaky=0
  [[ -e $results/results.json ]] && read -r passed failed < <(jq -r '.results.summary | "\(.passed) \(.failed)"' "$results/results.json")
  if [[ -e $results/repeated ]]; then
    sort "$results/repeated"
    flaky=$(grep -c '^flaky: ' "$results/repeated") || true
    passed=$((passed + flaky)) failed=$((failed - flaky))
  fi
  # A run that ended without a result, or ran nothing, has failed.
  ((passed + failed > 0)) || failed=1
  echo "$passed passed, $failed failed"
  ((failed == 0))
}

# Checks the requirements that no package provides.
possible() {
  local lacks=""
  [[ $(id -u) == 0 ]] || lacks="root: it makes namespaces, cgroups and containers"
  [[ -w /sys/fs/cgroup/freezer/cgroup.procs || -w /sys/fs/cgroup/cgroup.subtree_control ]] || lacks+="${lacks:+; }writable cgroups in /sys/fs/cgroup"
  [[ -z $lacks ]] || { echo "make e2e needs $lacks" >&2; return 1; }
}

# A scenario that was renamed must not drop out of a selection unnoticed.
require_matches() {
  local pattern
  for pattern in "${patterns[@]}"; do
    [[ $("$program" -noColor -noLogo -list methods -method "${pattern#-}") == *Colo.* ]] ||
      { echo "no scenario matches $pattern" >&2; exit 1; }
  done
}

prepare() {
  possible || exit 1
  COLO_PROGRAMS=$(eng/kube.sh cluster)
  rm -rf "$results"/{results.json,repeated,notes,failed,logs,cluster.log}
  mkdir -p "$results"
}

run() {
  local start=$SECONDS with_vms=false
  prepare
  require_matches
  if needs_vms; then with_vms=true; fi
  # The network of the scenarios has no route to Debian.
  [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") != *@(.VmQuickstartTests.|_with_Debian_)* ]] ||
    { eng/deps.sh guest; eng/debian-guest/make.sh >/dev/null; }
  [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") != *.VmImportTests.* ]] ||
    { eng/deps.sh hardware; GUEST_HARDWARE=1 eng/vm-guest/make.sh "$results/hardware"; }
  if [[ $("$program" -noColor -noLogo -list methods "${selection[@]}") == *@(BackupTests.|PageTests.|Vm@(Deletion|Import|Standby)Tests.)* ]]; then
    eng/conda-tool.sh weed >/dev/null
    eng/conda-tool.sh restic >/dev/null
  fi
  if needs_browser; then eng/deps.sh browser; (. eng/npm.sh src/ui); fi
  # The nodes copy /etc, which must have the users of these packages.
  [[ -z ${COLO_MACHINE:-} ]] || eng/deps.sh machine
  tests/cluster/down.sh 2>>"$results/cluster.log"
  trap clean_up EXIT
  trap 'exit 130' INT TERM
  # The images are built while the nodes boot.
  build_images 2>>"$results/cluster.log" &
  local images=$!
  tests/cluster/up.sh 3 2>>"$results/cluster.log"
  wait "$images"
  echo "3 nodes Ready after $((SECONDS - start)) s"
  load_images 2>>"$results/cluster.log"
  [[ -z ${COLO_MACHINE:-} ]] || emulate_node
  "install_${INSTALL:-chart}"
  echo "${INSTALL:-chart} installed after $((SECONDS - start)) s"
  run_scenarios || true
  repeat_failed || true
  print_table
  echo "the scenarios and their cluster took $((SECONDS - start)) s; logs and results are in ${results#"$PWD"/}"
}

again() {
  prepare
  run_scenarios || true
  print_table
  print_sum
}

case ${1:-all} in
  publish) publish ;;
  run) run ;;
  again) again ;;
  possible) possible ;;
  count) "$program" -noColor -noLogo -list methods "${selection[@]}" | grep -c '^Colo\.' ;;
  all) possible; eng/deps.sh cluster; publish; run ;;
  *) echo "usage: eng/e2e.sh [publish|run|again|possible|count]" >&2; exit 2 ;;
esac
