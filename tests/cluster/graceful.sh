#!/usr/bin/env bash
# graceful.sh VERB - the kubelet's graceful node shutdown. It runs on a node: node.sh sh NODE bash /colo/cluster/graceful.sh VERB
#
#   enable     starts D-Bus and logind, and sets the kubelet's grace periods. The kubelet must restart to read them
#   is-ready   succeeds if the kubelet holds its inhibitor lock
#   shutdown   sends logind's signal, and waits until the kubelet has stopped its pods. The node stays on, because it has no systemd
set -euo pipefail
readonly configuration=/etc/kubernetes/kubelet.yaml seconds=90 login=(--system --dest=org.freedesktop.login1 /org/freedesktop/login1)

enable() {
  mkdir -p /run/dbus /run/systemd/logind.conf.d
  printf '[Login]\nInhibitDelayMaxSec=%s\nNAutoVTs=0\nReserveVT=0\n' "$seconds" >/run/systemd/logind.conf.d/delay.conf
  dbus-daemon --system --fork --nopidfile >/dev/null
  setsid /lib/systemd/systemd-logind >/var/log/node/logind.log 2>&1 </dev/null &
  gdbus wait --system --timeout 30 org.freedesktop.login1
  printf 'shutdownGracePeriod: %ss\nshutdownGracePeriodCriticalPods: 30s\n' "$seconds" >>"$configuration"
}

is-ready() { [[ $(dbus-send --print-reply "${login[@]}" org.freedesktop.login1.Manager.ListInhibitors) == *kubelet* ]]; }

shutdown() {
  sed -i '/^shutdownGracePeriod/d' "$configuration"
  dbus-send --system --type=signal /org/freedesktop/login1 org.freedesktop.login1.Manager.PrepareForShutdown boolean:true
  while is-ready && ((SECONDS < seconds)); do sleep 0.5; done
}

"$@"
