namespace Colo.Control;

/// <summary>
/// Gives a clone its own machine ID, which cloud-init does not. systemd-networkd derives its DHCP identity from that ID. Vendor data runs
/// only after DHCP, so each guest gets a unit that runs before it, for the day on which its disk boots as a clone.
/// </summary>
public static class MachineIdHook
{
    /// <summary>A key of the meta-data. The VM has the MAC addresses of its disk's former VM, so it keeps that identity too.</summary>
    public const string RestoredKey = "colo_restored";

    /// <summary>A boothook of cloud-init. Its paths are relative, so that a test can give it another root.</summary>
    public const string Script =
        $$"""
        #!/bin/sh
        set -e
        cd "${COLO_ROOT:-/}"
        put() { text=$(cat); [ "$(cat "$1" 2>/dev/null)" = "$text" ] || { printf '%s\n' "$text" >"$1"; sync; }; }
        mkdir -p var/lib/colo
        put var/lib/colo/machine-id.sh <<'END'
        {{Renew}}
        END
        units=etc/systemd/system
        if [ -w $units ]; then
          mkdir -p $units/cloud-init.target.wants
          [ -L $units/cloud-init.target.wants/{{UnitName}} ] || ln -s ../{{UnitName}} $units/cloud-init.target.wants/
          put $units/{{UnitName}} <<'END'
        {{Unit}}
        END
        fi
        exec sh var/lib/colo/machine-id.sh late

        """;

    private const string UnitName = "colo-machine-id.service";

    private const string Unit =
        """
        [Unit]
        Description=Give a cloned VM its own machine ID
        DefaultDependencies=no
        RequiresMountsFor=/var/lib/colo
        After=cloud-init-local.service systemd-remount-fs.service
        Wants=network-pre.target
        Before=network-pre.target sysinit.target

        [Service]
        Type=oneshot
        ExecStart=-/bin/sh /var/lib/colo/machine-id.sh
        """;

    /// <summary>A disk without our note is a clone's if cloud-init has known it as another VM, and has not set up this one yet.</summary>
    private const string Renew =
        $$"""
        set -e
        now=$(cat var/lib/cloud/data/instance-id)
        former=$(cat var/lib/colo/instance-id 2>/dev/null || true)
        [ "$now" != "$former" ] || exit 0
        if [ -z "$former" ] && ! ls "var/lib/cloud/instances/$now"/sem/config_* >/dev/null 2>&1; then
          former=$(ls var/lib/cloud/instances | grep '^colo-' | grep -Fvx "$now" | head -n 1)
        fi
        if [ "${former%%-*}${now%%-*}" = colocolo ] && ! grep -qs '"{{RestoredKey}}": *true' run/cloud-init/instance-data.json; then
          id=$(tr -d - </proc/sys/kernel/random/uuid)
          for file in etc/machine-id var/lib/dbus/machine-id; do
            if [ -f $file ] && [ ! -L $file ] && [ -w $file ]; then echo "$id" >$file; fi
          done
          rm -f var/lib/dhcp/dhclient*.leases var/lib/dhclient/*.lease* var/lib/dhcpcd/duid var/lib/dhcpcd/*.lease* \
            var/lib/NetworkManager/*.lease var/lib/NetworkManager/secret_key var/lib/wicked/duid.xml var/lib/wicked/lease-*
          sync
          systemctl try-restart systemd-journald || true
          if [ "$1" = late ] && systemctl --quiet is-active systemd-networkd; then
            systemctl restart systemd-networkd && lib/systemd/systemd-networkd-wait-online --quiet --any --timeout 60 || true
          fi
        fi
        echo "$now" >var/lib/colo/instance-id
        sync
        """;
}
