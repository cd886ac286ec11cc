using System.Runtime.InteropServices;
using Colo.Linux.Devices;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Fuse.Tests;

/// <summary>Kills the serving process with SIGKILL and starts another. Needs root, fio and ext4.</summary>
public sealed class TakeoverTests : IDisposable
{
    private const int Mebibyte = 1 << 20;
    private const int BlockBytes = 4096;

    /// <summary>Number of writes between two kills, so that each process is killed under load.</summary>
    private const int WritesPerProcess = 500;

    private readonly TempDirectory directory = new();

    public void Dispose() => directory.Dispose();

    [Fact, Trait("Run", "faults")]
    public Task Twenty_kills_under_load_cause_no_error_and_lose_no_block() => Kills_under_load_cause_no_error_and_lose_no_block(times: 20);

    [Theory, InlineData(4)]
    public async Task Kills_under_load_cause_no_error_and_lose_no_block(int times)
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, 64 * Mebibyte);
        await ReplaceUnderLoadAsync(disk, times, kill: true, disk.Device, "--direct=1", "--iodepth=32", "--ioengine=libaio");
    }

    [Fact]
    public async Task Orderly_restarts_under_load_cause_no_error_and_lose_no_block()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, 64 * Mebibyte);
        await ReplaceUnderLoadAsync(disk, times: 5, kill: false, disk.Device, "--direct=1", "--iodepth=32", "--ioengine=libaio");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Ext4_is_clean_after_kills_under_load()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, 256 * Mebibyte);
        string mountPoint = Directory.CreateDirectory(directory.File("mount")).FullName;
        (await Tool.RunAsync("mkfs.ext4", "-q", disk.Device)).EnsureSuccess();
        (await Tool.RunAsync("mount", disk.Device, mountPoint)).EnsureSuccess();
        try
        {
            await ReplaceUnderLoadAsync(disk, times: 5, kill: true, Path.Combine(mountPoint, "file"), "--fsync=8");
        }
        finally
        {
            await Tool.RunAsync("umount", mountPoint);
        }

        (await Tool.RunAsync("e2fsck", "-f", "-n", disk.Device)).EnsureSuccess();
    }

    [Fact]
    public async Task A_request_that_the_killed_process_had_read_is_executed_by_the_next_one()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, Mebibyte, "stuck");
        Task<ToolResult> write = WriteAsync(disk, 1);
        await disk.ServerSaysAsync("is asked to write");
        await disk.KillServerAsync();
        write.IsCompleted.ShouldBeFalse();

        await disk.StartNextServerAsync();
        (await write).EnsureSuccess();
        (await FirstByteAsync(disk.Image)).ShouldBe(1);
    }

    /// <summary>
    /// A process can die between its answer and the moment when it empties the slot. The content may have been replaced since.
    /// </summary>
    [Fact]
    public async Task A_request_that_was_answered_is_not_executed_again()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, Mebibyte);
        (await WriteAsync(disk, 1)).EnsureSuccess();
        await disk.KillServerAsync();
        await using (FileStream image = File.OpenWrite(disk.Image))
        {
            image.WriteByte(2);
        }

        FillSlotsAgain(disk.KeeperSocket).ShouldBeGreaterThan(0);
        await disk.StartNextServerAsync();
        (await Tool.RunAsync("dd", $"if={disk.Device}", $"of={directory.File("read")}", "bs=4k", "count=1", "iflag=direct"))
            .EnsureSuccess();
        (await FirstByteAsync(directory.File("read"))).ShouldBe(2);
    }

    [Fact]
    public async Task A_device_survives_the_death_of_its_keeper_and_then_that_of_its_process()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, Mebibyte);
        LoopDevice loop = disk.Loop;
        await disk.KillKeeperAsync();
        await disk.StartKeeperAsync();
        await disk.KeeperSaysAsync("holds disk");
        await disk.ReplaceServerAsync();
        disk.Loop.ShouldBe(loop);
        (await WriteAsync(disk, 3)).EnsureSuccess();
    }

    /// <summary>The volume may have moved to another node while no process served its device.</summary>
    [Fact]
    public async Task A_device_that_no_process_serves_can_be_detached()
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, Mebibyte, "stuck");
        LoopDevice loop = disk.Loop;
        Task<ToolResult> write = WriteAsync(disk, 1);
        await disk.ServerSaysAsync("is asked to write");
        await disk.KillServerAsync();

        DeviceDirectory next = await DeviceDirectory.OpenAsync(Path.GetDirectoryName(disk.Device)!, disk.KeeperSocket, NullLogger.Instance);
        await next.DetachAsync("disk");
        (await write).ExitCode.ShouldNotBe(0, "its users must not wait for ever");
        await Eventually.TrueAsync(() => loop.BackingFile is null, $"{loop.Path} is free");
    }

    /// <summary>
    /// While it attaches a device, a process is a client of itself. If the kernel waited for its answer, it would never end, and the next
    /// process would wait for ever.
    /// </summary>
    [Fact]
    public async Task A_process_that_is_killed_while_it_waits_for_itself_ends()
    {
        await using RunningTool server = RunningTool.Start(Path.Combine(AppContext.BaseDirectory, "colo-device-server"), ["silent"]);
        await Eventually.TrueAsync(
            () => server.Output.Contains("is asked for the file", StringComparison.Ordinal), "the kernel waits for the server");
        server.Process.Kill();
        await server.WaitAsync();
    }

    /// <summary>A process that is killed before its device is published leaves another name of the link.</summary>
    [Theory]
    [InlineData("disk")]
    [InlineData(".disk")]
    public async Task A_device_is_replaced_after_its_process_and_its_keeper_died(string link)
    {
        await using ServedDisk disk = await ServedDisk.StartAsync(directory.Path, Mebibyte);
        LoopDevice lost = disk.Loop;
        await disk.KillServerAsync();
        await disk.KillKeeperAsync();
        (await WriteAsync(disk, 4)).ExitCode.ShouldNotBe(0, "nothing must hang without a server");

        File.Move(disk.Device, Path.Combine(Path.GetDirectoryName(disk.Device)!, link));
        await disk.StartKeeperAsync();
        await disk.StartNextServerAsync();
        (await WriteAsync(disk, 4)).EnsureSuccess();
        (await FirstByteAsync(disk.Image)).ShouldBe(4);
        (lost == disk.Loop || lost.BackingFile is null).ShouldBeTrue($"{lost.Path} is detached");
    }

    /// <summary>
    /// fio writes the whole file at random and then compares all blocks, again and again until the last process has been replaced.
    /// </summary>
    private static async Task ReplaceUnderLoadAsync(ServedDisk disk, int times, bool kill, string file, params string[] options)
    {
        Task replacing = ReplaceAsync();
        do
        {
            (await Tool.RunAsync(
                "fio", ["--name=takeover", $"--filename={file}", "--size=32m", "--rw=randwrite", "--bs=4k", "--verify=crc32c",
                    "--verify_fatal=1", "--randrepeat=0", .. options]))
                .EnsureSuccess();
        }
        while (!replacing.IsCompleted);
        await replacing;

        async Task ReplaceAsync()
        {
            for (int i = 0; i < times; i++)
            {
                long goal = disk.CompletedWrites() + WritesPerProcess;
                await Eventually.TrueAsync(() => disk.CompletedWrites() >= goal, $"process {i} completes {WritesPerProcess} writes");
                await disk.ReplaceServerAsync(kill);
            }
        }
    }

    /// <summary>Sets the length of each request that was answered, as if the killed process had not emptied its slot.</summary>
    private static int FillSlotsAgain(string keeperSocket)
    {
        using DescriptorSocket keeper = DescriptorSocket.Connect(keeperSocket);
        using NamedDescriptors descriptors = keeper.Receive().ShouldNotBeNull();
        using RequestMemory memory = new(descriptors.Descriptors[0]);
        int filled = 0;
        foreach (Memory<byte> slot in memory.SlotsOf(channel: 0))
        {
            ref InHeader header = ref MemoryMarshal.AsRef<InHeader>(slot.Span);
            if (header.Opcode == Opcode.Write)
            {
                header.Length.ShouldBe(0U);
                header.Length = FuseProtocol.WriteHeaderBytes + BlockBytes;
                filled++;
            }
        }

        return filled;
    }

    /// <summary>Fills the first block of the device.</summary>
    private async Task<ToolResult> WriteAsync(ServedDisk disk, byte value)
    {
        await File.WriteAllBytesAsync(directory.File("content"), [.. Enumerable.Repeat(value, BlockBytes)]);
        return await Tool.RunAsync("dd", $"if={directory.File("content")}", $"of={disk.Device}", "bs=4k", "oflag=direct", "conv=notrunc");
    }

    private static async Task<int> FirstByteAsync(string path)
    {
        await using FileStream file = new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        return file.ReadByte();
    }
}
