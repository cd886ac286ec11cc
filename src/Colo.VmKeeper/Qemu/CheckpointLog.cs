using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>
/// A secondary's trace of its checkpoints. QEMU first receives a checkpoint into a cache. Then it overwrites the memory, loads the
/// devices, triggers the disks and resumes the guest. It reports a failure of that load like a cut connection, which harms nothing.
/// </summary>
internal sealed class CheckpointLog(VmDirectory directory)
{
    public const string FileName = "checkpoints.log";

    /// <summary>QEMU has stopped the guest for a checkpoint, or has resumed it afterwards.</summary>
    private const string StateChange = "vm_state_change";

    private const string LoadBegins = "flush_ram_cache_begin";

    /// <summary>More than one line.</summary>
    private const int KeptBytes = 4096;

    public static IReadOnlyList<string> QemuArguments { get; } =
        ["-D", FileName, "-trace", $"colo_{StateChange}", "-trace", $"colo_{LoadBegins}"];

    /// <summary>False also if the log is missing, or a full filesystem has cut its last line.</summary>
    public bool ShowsNoOpenLoad =>
        QemuProcess.ReadEnd(Path, KeptBytes).Split('\n') is [.., var last, ""] && last.Contains(StateChange, StringComparison.Ordinal);

    private string Path => System.IO.Path.Combine(directory.Qemu, FileName);

    public void Trim() => LogFile.KeepEnd(Path, KeptBytes);
}
