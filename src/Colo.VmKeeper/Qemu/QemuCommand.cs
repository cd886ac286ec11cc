namespace Colo.VmKeeper;

/// <summary>
/// The shell script that becomes QEMU. It runs in QEMU's container, which has other devices than the keeper's, and keeps the image with
/// which the VM has booted. So the script itself looks for what it needs.
/// </summary>
internal static class QemuCommand
{
    public const string AgentSocketName = "agent.sock";
    public const string UserBackend = "user,restrict=on";

    /// <summary>An option of a tap. With vhost=on, QEMU exits if it cannot open the device.</summary>
    public const string VhostIfAvailable = "vhost=auto";

    /// <summary>
    /// Options of a virtio card. QEMU silently drops the offloads for UDP segments and tunnels if the node's kernel lacks them, and then
    /// rejects a guest that arrives with them. An older QEMU does not know these options, and has no such offloads.
    /// </summary>
    public const string WithoutRecentOffloads = ",recent-offloads=off";

    /// <summary>An option of the hardware clock. QEMU takes the time zone from its environment.</summary>
    public const string LocalClock = "base=localtime";

    public const string RecentOffloads = "host_uso guest_uso4 guest_uso6 host_tunnel host_tunnel_csum guest_tunnel guest_tunnel_csum";

    private const string FindVhost = "vhost=off; [ -c /dev/vhost-net ] && (: <>/dev/vhost-net) 2>/dev/null && vhost=on";

    private const string PluginMissing =
        "lockstep without KVM needs tcg-flush.so. After an upgrade, restart the VM. On one machine, build with a C compiler";

    private const string LibraryMissing = "the pod network on one machine needs user-network.so. Install a C compiler, and build again";

    private static readonly string Library = Path.Combine(AppContext.BaseDirectory, "user-network.so");
    private static readonly string Plugin = Path.Combine(AppContext.BaseDirectory, "tcg-flush.so");

    /// <param name="user">
    /// QEMU opens its devices as root, and becomes this user before it runs the guest or serves its monitor. That ends all capabilities.
    /// QEMU exits if the change fails, or if it can become root again.
    /// </param>
    public static string Of(
        string qemu, string accelerator, bool isSecondary, uint? user, IEnumerable<string> arguments, string? timeZone = null)
    {
        bool needsPlugin = isSecondary && accelerator == "tcg";
        string[] words =
        [
            qemu, "-accel", accelerator,
            .. needsPlugin ? ["-plugin", "file=" + Plugin.Replace(",", ",,", StringComparison.Ordinal)] : Array.Empty<string>(),
            .. arguments,

            // The filter also sets no_new_privs. It is installed first, so elevateprivileges=deny would forbid the change of the user.
            "-sandbox", $"on,obsolete=deny,spawn=deny,elevateprivileges={(user is null ? "deny" : "allow")}",
        ];
        string line = string.Join(' ', words.Select(Quote)).Replace(VhostIfAvailable, "vhost='$vhost'", StringComparison.Ordinal);
        string findOffloads = !line.Contains(WithoutRecentOffloads, StringComparison.Ordinal) ? ""
            : $"known=$({Quote(qemu)} -device virtio-net-pci,help); offloads=\n"
                + $"for name in {RecentOffloads}; do case $known in *\" $name=\"*) offloads=$offloads,$name=off ;; esac; done\n";
        line = line.Replace(WithoutRecentOffloads, "'$offloads'", StringComparison.Ordinal);
        string checkPlugin = needsPlugin ? $"[ -e {Quote(Plugin)} ] || {{ echo {Quote(PluginMissing)} >&2; exit 1; }}\n" : "";

        // QEMU 9.1 has renamed the option.
        string findOption = $"case $({Quote(qemu)} -help) in *-runas*) as='-runas ' ;; *) as='-run-with user=' ;; esac";
        string findFirmware = line.Contains(QemuFiles.FirmwareMark, StringComparison.Ordinal) ? FindFirmware(qemu) : "";
        line = line.Replace(QemuFiles.FirmwareMark, "'\"$firmware\"'", StringComparison.Ordinal);
        string setZone = words.Any(word => word.StartsWith(LocalClock, StringComparison.Ordinal)) ? SetZone(timeZone) : "";
        string tpm = words.Contains(Swtpm.Backend, StringComparer.Ordinal) ? Swtpm.StartScript(qemu, user) : "";
        string holder = words.Contains("-netdev", StringComparer.Ordinal) ? HolderProcess.StartScript(user) : "";
        return $"{checkPlugin}{findFirmware}{setZone}{tpm}{CpuTimes.Sampler}{holder}{FindVhost}\n{findOffloads}{PreloadFor(words)}"
            + (user is null ? $"exec {line}\n" : $"{findOption}\nexec {line} ${{as}}{user}:{user}\n");
    }

    public static string Quote(string word) => $"'{word.Replace("'", @"'\''")}'";

    private static string FindFirmware(string qemu)
    {
        const string Code = "OVMF_CODE_4M.fd";
        return $"firmware=$({QemuFiles.PrintPath(qemu, QemuFiles.InFirmware(Code))}); firmware=${{firmware%/*}}\n"
            + $"[ -n \"$firmware\" ] || {{ echo {Quote(QemuFiles.Missing(Code))} >&2; exit 1; }}\n";
    }

    /// <summary>The node's own zone must not reach the guest. The C library would silently use UTC for an unknown one.</summary>
    private static string SetZone(string? name) => name is null
        ? "export TZ=UTC0\n"
        : $"export TZ=:/usr/share/zoneinfo/{Quote(name)}\n"
            + $"[ -f \"${{TZ#:}}\" ] || {{ echo {Quote($"spec.timeZone: {name} is no known time zone")} >&2; exit 1; }}\n";

    /// <summary>The lines that load the library of the user network. LD_PRELOAD cannot hold a path with a space or a colon.</summary>
    private static string PreloadFor(string[] words) => words.Any(word => word.StartsWith(UserBackend, StringComparison.Ordinal))
        ? $"[ -e {Quote(Library)} ] || {{ echo '{LibraryMissing}' >&2; exit 1; }}\n"
            + $"exec 7<{Quote(Library)}; export LD_PRELOAD=\"/proc/self/fd/7 $LD_PRELOAD\"\n"
        : "";
}
