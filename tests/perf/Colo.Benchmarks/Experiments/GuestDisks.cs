using System.CommandLine;
using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Experiments;

/// <summary>Runs fio in a guest with two cores and three virtio disks: ours, QEMU's replication, and a local file.</summary>
internal static class GuestDisks
{
    private const long DiskBytes = 1L << 30;
    private const int Seconds = 2, Rounds = 3;

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(10);

    public static Command Create()
    {
        Option<string> accelerator = new("--accel") { Description = "kvm or tcg", DefaultValueFactory = _ => "tcg" };
        Command command = new("guest", "Compare a guest's disk with QEMU's replication and a local file") { accelerator };
        command.SetAction((parsed, _) => RunAsync(parsed.GetValue(accelerator)!));
        return command;
    }

    private static async Task RunAsync(string accelerator)
    {
        using Workspace workspace = new(Medium.Disk);
        StackPlace place = workspace.PlaceFor("file", DiskBytes);
        string qemu = await ScriptAsync("eng/qemu.sh"), initrd = place.File("initrd"), file = place.File("disk.raw");
        string kernel = await ScriptAsync("tests/perf/Colo.Benchmarks/Stacks/guest-disks.sh", initrd);
        await using ColoTlsStack ours = await ColoTlsStack.LaunchAsync(workspace.PlaceFor("colo", DiskBytes), "colo");
        await using QemuReplicatedStack peer = await QemuReplicatedStack.LaunchAsync(workspace.PlaceFor("qemu", DiskBytes));
        (await Tool.RunAsync("dd", "if=/dev/urandom", $"of={file}", "bs=1M", $"count={DiskBytes >> 20}", "conv=fsync")).EnsureSuccess();
        await Fio.RunAsync(ours, FioJob.Fill, new(null, DiskBytes) { HasFinalFlush = true });
        await Fio.RunAsync(peer, FioJob.Fill, new(null, DiskBytes) { HasFinalFlush = true });

        Console.WriteLine($"{"IOPS",-24}{"colo",9}{"qemu",9}{"ratio",7}{"file",9}{"ratio",7}");
        foreach (bool hasThread in (bool[])[false, true])
        {
            string[] arguments =
            [
                "-accel", accelerator, "-smp", "2", "-m", "1G", "-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot",
                "-kernel", kernel, "-initrd", initrd, "-append", $"console=ttyS0 quiet panic=-1 seconds={Seconds} rounds={Rounds}",
                "-object", "iothread,id=io",
                .. Disk("colo", ours.Target.Uri), .. Disk("qemu", peer.Target.Uri), .. Disk("file", file),
            ];
            Print((await Tool.RunAsync(qemu, arguments, Patience)).EnsureSuccess(), hasThread ? ", I/O thread" : "");

            // The device has a queue for each core.
            string[] Disk(string name, string path) =>
            [
                "-drive", $"if=none,id={name},format=raw,file={path}",
                "-device", $"virtio-blk-pci,drive={name},serial={name}{(hasThread ? ",iothread=io" : "")}",
            ];
        }

        await ours.CheckProtectedAsync();
    }

    private static void Print(string console, string suffix)
    {
        string[][] runs = [.. console.Split('\n').Select(line => line.Trim().Split(' ')).Where(line => line is ["RESULT", _, _, _])];
        foreach (IGrouping<string, string[]> job in runs.Length > 0 ? runs.GroupBy(run => run[1]).Skip(1) : throw new IOException(console))
        {
            (double ours, double peer, double file) = (Of("colo"), Of("qemu"), Of("file"));
            Console.WriteLine(string.Create(
                CultureInfo.InvariantCulture,
                $"{job.Key + suffix,-24}{ours,9:N0}{peer,9:N0}{ours / peer,7:F2}{file,9:N0}{ours / file,7:F2}"));

            double Of(string disk) =>
                Median.Of([.. job.Where(run => run[2] == disk).Select(run => double.Parse(run[3], CultureInfo.InvariantCulture))]);
        }
    }

    private static async Task<string> ScriptAsync(string path, params string[] arguments) =>
        (await Tool.RunAsync(Path.Combine(Built.Repository, path), arguments, Patience)).EnsureSuccess().Trim();
}
