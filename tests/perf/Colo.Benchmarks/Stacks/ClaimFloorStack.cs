using System.Globalization;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Testing.Qemu;
using Colo.Testing.Tls;

namespace Colo.Benchmarks.Stacks;

/// <summary>Compiles and runs claim_floor.c, and mounts ext4 on a loop device over it.</summary>
internal sealed class ClaimFloorStack(RunningTool server, string served, string mounted) : IStack
{
    private string? loop;

    public string Name => "floor";

    public IReadOnlyList<string> FioTarget => DirectoryStack.FioTargetOf(DataFile);

    public IReadOnlyList<int> ServerPids => [server.Pid, int.Parse(server.Output, CultureInfo.InvariantCulture)];

    private string DataFile => Path.Combine(mounted, "data");

    public static async Task<ClaimFloorStack> LaunchAsync(StackPlace place)
    {
        string source = Path.Combine(Built.Repository, "tests/perf/Colo.Benchmarks/Stacks/claim_floor.c"), program = place.File("floor");
        (await Tool.RunAsync("cc", "-O2", "-o", program, source, "-lssl", "-lcrypto")).EnsureSuccess();
        using TestAuthority authority = new("bench");
        await authority.MountAsync(place.File("tls"), TestAuthority.AgentName);
        string[] disks = [place.File("a.raw"), place.File("b.raw")];
        Array.ForEach(disks, disk => RawDisk.CreateIfMissing(disk, place.LengthBytes));
        string served = Directory.CreateDirectory(place.File("fuse")).FullName;
        RunningTool server = RunningTool.Start(program, [served, .. disks, place.File("tls/tls.crt"), place.File("tls/tls.key")]);
        ClaimFloorStack stack = new(server, served, Directory.CreateDirectory(place.File("ext4")).FullName);
        try
        {
            await stack.MountAsync(place.LengthBytes);
            return stack;
        }
        catch
        {
            await stack.DisposeAsync();
            throw;
        }
    }

    /// <summary>A step fails harmlessly if the launch has not reached it.</summary>
    public async ValueTask DisposeAsync()
    {
        await Tool.RunAsync("umount", mounted);
        await (loop is null ? Task.CompletedTask : Tool.RunAsync("losetup", "--detach", loop));
        await Tool.RunAsync("umount", "--lazy", served);
        await server.DisposeAsync();
    }

    private async Task MountAsync(long lengthBytes)
    {
        await Eventually.TrueAsync(
            () => server.Process.HasExited ? throw new InvalidOperationException("the floor ended: " + server.Error) : server.Output != "",
            "the floor prints the pid of its secondary");
        loop = (await Tool.RunAsync("losetup", "--find", "--show", "--direct-io=on", Path.Combine(served, "disk"))).EnsureSuccess().Trim();
        (await Tool.RunAsync("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-E", "nodiscard", loop)).EnsureSuccess();
        (await Tool.RunAsync("mount", loop, mounted)).EnsureSuccess();
        RawDisk.CreateIfMissing(DataFile, lengthBytes);
    }
}
