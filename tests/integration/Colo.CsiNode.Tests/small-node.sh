#!/bin/busybox sh
# small-node.sh KERNEL INITRAMFS KEEPER CSI_PORT AGENT [ARGUMENT...]
#
# Runs an agent and its keeper in an emulated machine with little memory. The machine sees this machine's files read-only. Its 127.0.0.1 is
# this machine's, and the agent's ports are forwarded, so the agent's command line is the same as outside. The output is its console.
# The agent has its defaults, which are the chart's. $AGENT_OPTIONS adds options.
#
# The same file is the machine's init. When a volume is published at KUBELET/pods/starved, it starves the machine and prints "RESULT ...".
# When one is published at KUBELET/pods/pod, it kills the agent under load, and then waits for the volume to grow.
set -eu
readonly memory_mib=640 load_seconds=100 calm_seconds=20 spare_mib=32

option() {
  name=$1
  shift
  while [ "$1" != "$name" ]; do shift; done
  echo "$2"
}

ports() { for word in "$@"; do case $word in 127.0.0.1:*) echo "${word#*:}" ;; esac; done; }

host() {
  kernel=$1 initramfs=$2 work=$(dirname "$2") kubelet=$(option --csi-kubelet-directory "$@")
  shift 2
  printf '%s\n' "export DOTNET_ROOT=${DOTNET_ROOT:-$(dirname "$(realpath "$(command -v dotnet)")")}" \
    "set -- $* ${AGENT_OPTIONS:-}" >"$work/arguments"
  truncate -s 4G "$work/pool.img"
  /sbin/mkfs.ext4 -q "$work/pool.img"
  mkdir -p "$kubelet/plugins/csi.colo.dev"
  setpriv --pdeathsig KILL socat "UNIX-LISTEN:$kubelet/plugins/csi.colo.dev/csi.sock,fork" "TCP:127.0.0.1:$2" &
  /usr/lib/qemu/virtiofsd --socket-path="$work/files.sock" --rlimit-nofile=0 -o source=/,cache=always,sandbox=chroot,log_level=err &
  until [ -S "$work/files.sock" ]; do sleep 0.1; done
  exec qemu-system-x86_64 -accel tcg -cpu max -m $memory_mib -nodefaults -no-user-config -no-reboot -display none -serial stdio \
    -object memory-backend-memfd,id=memory,size=${memory_mib}M,share=on -machine q35,memory-backend=memory \
    -chardev "socket,id=files,path=$work/files.sock" -device vhost-user-fs-pci,chardev=files,tag=host \
    -netdev "user,id=net$(for port in "$2" $(ports "$@"); do printf ,hostfwd=tcp:127.0.0.1:%s-:%s "$port" "$port"; done)" \
    -device virtio-net-pci,netdev=net -drive "file=$work/pool.img,format=raw,if=virtio,cache=unsafe" \
    -kernel "$kernel" -initrd "$initramfs" \
    -append "console=ttyS0 quiet no_timer_check panic=-1 mitigations=off script=$0 work=$work" </dev/null
}

init() {
  /bin/busybox --install -s /bin
  while read -r module; do insmod "/modules/$module"; done </modules/order
  mkdir /host /shm
  mount -t virtiofs -o ro host /host
  mount --bind /host/dev/shm /shm
  mount -t devtmpfs dev /host/dev
  mkdir /host/dev/shm
  mount --move /shm /host/dev/shm
  exec switch_root /host /bin/sh "$script" node
}

node() {
  export PATH=/usr/sbin:/usr/bin HOME=/run DOTNET_EnableDiagnostics=0 DOTNET_EnableWriteXorExecute=0 DOTNET_TieredPGO=0
  mount -t proc proc /proc
  mount -t sysfs sys /sys
  mount -t tmpfs run /run
  modprobe -a loop virtio_net
  . "$work/arguments"
  keeper=$1 csi_port=$2 kubelet=$(option --csi-kubelet-directory "$@") run=$(option --csi-run-directory "$@")
  shift 2
  pool=$(dirname "$(option --socket-directory "$@")")
  mount /dev/vda "$pool"
  mount -t tmpfs node "$(dirname "$kubelet")"

  ip link set lo up
  ip address add 10.0.2.15/24 dev eth0
  ip link set eth0 up
  echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
  iptables -t nat -A OUTPUT -p tcp -d 127.0.0.1 -j DNAT --to-destination 10.0.2.2
  iptables -t nat -A POSTROUTING -o eth0 -j SNAT --to-source 10.0.2.15
  iptables -t nat -A PREROUTING -p tcp -j DNAT --to-destination 127.0.0.1

  "$keeper" "$run/keeper/devices.sock" &
  "$keeper" tools "$run/keeper/tools.sock" &
  "$@" &
  agent=$!
  socat "TCP-LISTEN:$csi_port,bind=127.0.0.1,fork" "UNIX:$kubelet/plugins/csi.colo.dev/csi.sock" &
  until volume=$(grep -o "$kubelet/pods/[^ ]*" /proc/mounts); do sleep 2; done
  device=/sys/dev/block/$(mountpoint --fs-devno "$volume")
  cd "$volume"
  case $volume in */starved/*) starve ;; *) restart_and_grow "$@" ;; esac
  wait
}

# fio writes and verifies all the time. It appends a line to /run/passes after each pass.
restart_and_grow() {
  : >/run/passes
  while fio --name=load --filename=data --size=2m --rw=randwrite --bs=4k --verify=crc32c --verify_fatal=1 --verify_state_save=0 \
    --randrepeat=0 --direct=1 --ioengine=libaio --iodepth=32 --fsync=64 --thread --eta=never --output=/run/fio.txt ||
    ! echo 'a write failed'; do
    echo >>/run/passes
  done &
  await_pass
  kill -KILL "$agent"
  wait "$agent" || true
  "$@" &
  await_pass
  echo RESTARTED
  until [ "$(df -m --output=size . | tail -n 1)" -gt 100 ]; do sleep 1; done
  dd if=/dev/zero of=large bs=1M count=64 conv=fsync status=none
  await_pass
  kernel_errors
  echo GROWN
}

# Waits for a pass that has begun after this call, and then for the first writes of the next one.
await_pass() {
  goal=$(($(wc -l </run/passes) + 2))
  until [ "$(wc -l </run/passes)" -ge $goal ]; do sleep 0.5; done
  until grep -qv '^ *0 *0$' "$device/inflight"; do :; done
}

kernel_errors() { dmesg | grep -E 'I/O error|EXT4-fs error|Killed process' | grep -v '(dd)' || true; }

# Two programs dirty the page cache all the time. At first the node has free memory, so the volume has the most dirty pages. Then a file in
# tmpfs takes nearly all of it, and a program takes the rest until the kernel kills it, again and again.
# fio measures direct and buffered writes to the volume meanwhile, and direct writes to the node's own disk for comparison.
starve() {
  dmesg --console-off
  for file in direct buffered "$pool/local"; do dd if=/dev/zero of="$file" bs=1M count=4 conv=fsync status=none; done
  fio --rw=randwrite --thinktime=50ms --time_based --runtime=$load_seconds --thread --eta=never --output-format=json \
    --name=direct --filename=direct --direct=1 --name=buffered --filename=buffered --name=local --filename="$pool/local" --direct=1 \
    >/run/fio.json &
  fio=$!
  for file in first second; do
    timeout $load_seconds sh -c "while dd if=/dev/zero of=$file bs=1M count=400 status=none; do :; done; echo 'a write failed'" &
  done
  sleep $calm_seconds
  calm_kib=$(field VmRSS: "/proc/$agent/status") calm_faults=$(major_faults)
  mount -o remount,size=100% /run
  fallocate --length "$(($(field MemAvailable: /proc/meminfo) - spare_mib * 1024))K" /run/ballast
  while [ -e /run/ballast ]; do choom -n 1000 -- dd if=/dev/zero of=/dev/null bs=400M count=1 status=none || true; done 2>/dev/null &
  wait $fio || true
  starved_kib=$(field VmRSS: "/proc/$agent/status") faults=$(($(major_faults) - calm_faults))
  rm /run/ballast
  sync .
  kernel_errors
  echo "RESULT $(jq -c "{
    errors: [.jobs[].error] | add,
    longestSeconds: [.jobs[] | {(.jobname): (.write.clat_ns.max / 1e7 | round / 100)}] | add,
    writes: [.jobs[] | {(.jobname): .write.total_ios}] | add,
    writtenMiB: $(awk '{ print int($7 / 2048) }' "$device/stat"),
    queueKiB: $(($(cat "$device/queue/nr_requests") * $(cat "$device/queue/max_sectors_kb"))),
    memoryStalls: $(field allocstall /proc/vmstat), oomKills: $(field oom_kill /proc/vmstat),
    agent: {calmMiB: $((calm_kib / 1024)), starvedMiB: $((starved_kib / 1024)), majorFaults: $faults}}" /run/fio.json)"
}

# The sum of the lines that begin with this name.
field() { awk -v name="$1" 'index($1, name) == 1 { sum += $2 } END { print sum }' "$2"; }

major_faults() { awk '{ print $12 }' "/proc/$agent/stat"; }

if [ $$ != 1 ]; then host "$@"; elif [ "${1:-}" = node ]; then node; else init; fi
