# shellcheck shell=bash
# Prepares the disk of an emulated machine. boot.sh starts it.

# make_system ROOT: turns a folder with a copy of /etc into a system that boots systemd, without this machine's services and disks.
make_system() {
  local name
  mkdir -p "$1"/{dev,proc,run,sys,tmp,var/{log,tmp}}
  chmod 1777 "$1"/{,var/}tmp
  ln -sfT /run "$1/var/run"
  for name in bin sbin lib lib64; do cp -a "/$name" "$1"; done
  rm -rf "$1"/etc/{crypttab,fstab,init.d,modprobe.d,modules,modules-load.d,rc?.d,rc.local,sysctl.conf,sysctl.d,systemd,udev}
  mkdir -p "$1"/etc/{modules-load.d,systemd/system/multi-user.target.wants}
  tr -d - </proc/sys/kernel/random/uuid >"$1/etc/machine-id"
  # The console belongs to the log, and the others only cost time.
  for name in getty.target ldconfig.service systemd-{binfmt,hwdb-update,journal-catalog-update,sysusers}.service; do
    ln -s /dev/null "$1/etc/systemd/system/$name"
  done
}

# add_unit ROOT NAME: reads a unit, and enables it.
add_unit() {
  cat >"$1/etc/systemd/system/$2"
  [[ $2 == *@.* ]] || ln -sf "../$2" "$1/etc/systemd/system/multi-user.target.wants"
}

# make_image ROOT IMAGE. Only root may read it, because it has a copy of /etc.
make_image() {
  install -m 600 /dev/null "$2"
  mkfs.ext4 -q -E assume_storage_prezeroed=1 -d "$1" "$2" 24G
}
