namespace Colo.VmKeeper;

/// <summary>
/// The shell script that becomes QEMU. It runs in QEMU's container, which has other devices than the keeper's, and keeps the image with
/// which the VM has booted. So the script itself looks for what it needs.
/// </summary>
internal static class QemuCommand
{
    /// <summary>An option of a tap. With vhost=on, QEMU exits if it cannot open the device.</summary>
    public const string VhostIfAvailable = "vhost=auto";

    private const string FindVhost = "vhost=off; [ -c /dev/vhost-net ] && (: <>/dev/vhost-net) 2>/dev/null && vhost=on";

    private const string PluginMissing =
        "lockstep without KVM needs tcg-flush.so. After an upgrade, restart the VM. On one machine, build with a C compiler";

    private static readonly string Plugin = Path.Combine(AppContext.BaseDirectory, "tcg-flush.so");

    /// <param name="user">
    /// QEMU opens its devices as root, and becomes this user before it runs the guest or serves its monitor. That ends all capabilities.
    /// QEMU exits if the change fails, or if it can become root again.
    /// </param>
    public static string Of(string qemu, string accelerator, bool isSecondary, uint? user, IEnumerable<string> arguments)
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
        string checkPlugin = needsPlugin ? $"[ -e {Quote(Plugin)} ] || {{ echo {Quote(PluginMissing)} >&2; exit 1; }}\n" : "";

        // QEMU 9.1 has renamed the option.
        string findOption = $"case $({Quote(qemu)} -help) in *-runas*) as='-runas ' ;; *) as='-run-with user=' ;; esac";
        string sampler = words.Any(word => word.Contains(GuestAgent.SocketName, StringComparison.Ordinal)) ? CpuWaits.Sampler : "";
        return $"{checkPlugin}{sampler}{FindVhost}\n{UserNetwork.PreloadFor(words)}"
            + (user is null ? $"exec {line}\n" : $"{findOption}\nexec {line} ${{as}}{user}:{user}\n");
    }

    public static string Quote(string word) => $"'{word.Replace("'", @"'\''")}'";
}
