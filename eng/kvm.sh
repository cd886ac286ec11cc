#!/usr/bin/env bash
# Runs KvmTests (`make kvm`) with this machine's KVM. If that cannot run a guest, or with EMULATED=1, they run on an emulated machine.
# FILTER selects methods.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin
readonly bin=bin/${CONFIGURATION:-Release}/net11.0

if [[ ${1:-} == --inside ]]; then
  ip link set lo up
  ip link add lan address 02:00:00:00:00:01 up type bridge
  ip address add 10.77.0.1/24 dev lan
  # This shell stays, to reap the processes of killed nodes.
  "${@:2}"
  exit
fi

[[ $(id -u) == 0 ]] || { echo "error: make kvm needs root" >&2; exit 1; }
eng/deps.sh machine
GUEST_FULL=1 eng/vm-guest/make.sh artifacts/kvm
COLO_QEMU=$(eng/qemu.sh)
export COLO_QEMU
tests=(unshare --net --pid --mount-proc --kill-child eng/kvm.sh --inside "tests/integration/Colo.Vm.Tests/$bin/Colo.Vm.Tests"
  -noColor -noLogo -showLiveOutput -explicit only -class '*.KvmTests' -method "${FILTER:-*}")
if [[ ${EMULATED:-} != 1 ]] && "src/Colo.VmKeeper/$bin/colo-vm-keeper" check-kvm; then exec "${tests[@]}"; fi

echo "The tests run on an emulated machine. That shows function, not speed."
INSTRUCTION_SET=x86-64-v3 eng/precompile.sh # QEMU emulates no newer processor
export COLO_EMULATED=1 DOTNET_ROOT=$PWD/artifacts/runtime COLO_AGENT_PEER_TIMEOUT=25s COLO_AGENT_PROBE_TIMEOUT=1m
exec tests/machine/run.sh "${tests[@]}"
