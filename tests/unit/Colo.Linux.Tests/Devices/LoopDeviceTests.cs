using Colo.Linux.Devices;
using Colo.Testing;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Tests.Devices;

/// <summary>Real loop devices, so these need root.</summary>
public sealed class LoopDeviceTests : IAsyncLifetime
{
    private const int LengthBytes = 8 << 20;
    private const int BlockBytes = 4096;
    private const int MaxDirtyBytes = 32 << 20;

    private readonly TempDirectory directory = new();
    private LoopDevice device;
    private string[] settingsBefore = [];

    private string Image => directory.File("disk.img");

    private string Writeback => $"/sys/class/bdi/7:{device.Number}";

    public ValueTask InitializeAsync()
    {
        using SafeFileHandle file =
            File.OpenHandle(Image, FileMode.Create, FileAccess.ReadWrite, FileShare.ReadWrite, preallocationSize: 0);
        RandomAccess.SetLength(file, LengthBytes);
        do
        {
            device = LoopDevice.FindFree();
            settingsBefore = Settings();
        }
        while (!device.TryAttach(file, BlockBytes, MaxDirtyBytes));
        return ValueTask.CompletedTask;
    }

    public async ValueTask DisposeAsync()
    {
        device.Detach();
        await Eventually.TrueAsync(() => device.BackingFile is null, $"{device.Path} is free");
        device.RestoreQueue();
        directory.Dispose();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_device_on_a_file_that_has_its_name_is_not_its_pin()
    {
        // The kernel shows the file as "/loopN" when its mount namespace has ended.
        string file = $"{directory.Path}/loop{device.Number}";
        string attach = $"mount -t tmpfs forged {directory.Path} && truncate -s 1M {file} && losetup --find --show --read-only {file}";
        LoopDevice forged = await AttachAsync("unshare", "--mount", "sh", "-c", attach);
        LoopDevice pin = await AttachAsync("losetup", "--find", "--show", "--read-only", "--sizelimit=512", device.Path);
        try
        {
            forged.BackingFile.ShouldBe($"/loop{device.Number}");
            device.FindPins().ShouldBe([pin]);
        }
        finally
        {
            forged.Detach();
            pin.Detach();
        }

        static async Task<LoopDevice> AttachAsync(string program, params string[] arguments) =>
            LoopDevice.FromPath((await Tool.RunAsync(program, arguments)).EnsureSuccess().Trim())!.Value;
    }

    [Fact(NeedsRoot = true)]
    public async Task Its_content_is_the_file_in_the_requested_block_size()
    {
        device.BackingFile.ShouldBe(Image);
        (await Tool.RunAsync("blockdev", "--getsize64", "--getss", device.Path)).EnsureSuccess().Split('\n')
            .ShouldBe([$"{LengthBytes}", $"{BlockBytes}", ""]);

        // Not exclusive, because other tests compete for free loop devices and may briefly claim this one.
        using SafeFileHandle disk = File.OpenHandle(device.Path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        byte[] block = [.. Enumerable.Repeat((byte)9, BlockBytes)];
        await RandomAccess.WriteAsync(disk, block, BlockBytes);
        RandomAccess.FlushToDisk(disk);
        (await File.ReadAllBytesAsync(Image)).AsSpan(BlockBytes, BlockBytes).SequenceEqual(block).ShouldBeTrue();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_free_device_is_not_the_one_that_other_programs_take_next()
    {
        LoopDevice theirs = LoopDevice.FromPath((await Tool.RunAsync("losetup", "--find")).EnsureSuccess().Trim())!.Value;
        LoopDevice.FindFree().Number.ShouldBeGreaterThan(theirs.Number);
    }

    [Fact(NeedsRoot = true)]
    public void A_device_in_use_gets_no_second_file()
    {
        using SafeFileHandle file = File.OpenHandle(Image);
        device.TryAttach(file, BlockBytes, MaxDirtyBytes).ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_device_that_is_open_is_detached_when_it_is_closed()
    {
        using (SafeFileHandle disk = File.OpenHandle(device.Path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite))
        {
            device.Detach();
            await RandomAccess.WriteAsync(disk, new byte[BlockBytes], 0);
            RandomAccess.FlushToDisk(disk);
            device.BackingFile.ShouldNotBeNull();
        }

        await Eventually.TrueAsync(() => device.BackingFile is null, $"{device.Path} is free");
    }

    [Fact(NeedsRoot = true)]
    public void Its_dirty_pages_are_limited_until_it_is_detached()
    {
        Settings().ShouldNotBe(settingsBefore);
        device.Detach();
        Settings().ShouldBe(settingsBefore);
    }

    [Fact(NeedsRoot = true)]
    public async Task Its_queue_is_short_until_it_is_free_again()
    {
        // Other tests take lower numbers. losetup creates this one.
        LoopDevice own = new(200 + (Environment.ProcessId % 16));
        (await Tool.BashAsync($"losetup {own.Path} {Image} && losetup --detach {own.Path}")).EnsureSuccess();
        using SafeFileHandle file = File.OpenHandle(Image, access: FileAccess.ReadWrite, share: FileShare.ReadWrite);
        await Eventually.TrueAsync(() => own.TryAttach(file, BlockBytes, MaxDirtyBytes), $"{own.Path} is attached");
        try
        {
            own.RestoreQueue();
            (Queue("nr_requests"), Queue("max_sectors_kb")).ShouldBe(("32", "128"));
            own.HasShortQueue.ShouldBeTrue();
        }
        finally
        {
            own.Detach();
        }

        await Eventually.TrueAsync(() => own.BackingFile is null, $"{own.Path} is free");
        own.RestoreQueue();
        (Queue("nr_requests"), Queue("max_sectors_kb")).ShouldBe(("128", Queue("max_hw_sectors_kb")));
        own.HasShortQueue.ShouldBeFalse();

        string Queue(string setting) => File.ReadAllText($"/sys/block/loop{own.Number}/queue/{setting}").Trim();
    }

    [Fact(NeedsRoot = true)]
    public async Task It_is_writable_although_its_former_user_made_it_read_only()
    {
        LoopDevice own = new(220 + (Environment.ProcessId % 16));
        (await Tool.BashAsync($"losetup {own.Path} {Image} && blockdev --setro {own.Path} && losetup --detach {own.Path}")).EnsureSuccess();
        using SafeFileHandle file = File.OpenHandle(Image, access: FileAccess.ReadWrite, share: FileShare.ReadWrite);
        await Eventually.TrueAsync(() => own.TryAttach(file, BlockBytes, MaxDirtyBytes), $"{own.Path} is attached");

        ToolResult flag = await Tool.RunAsync("blockdev", "--getro", "--setrw", own.Path);
        own.Detach();
        own.RestoreQueue();

        flag.EnsureSuccess().Trim().ShouldBe("0");
    }

    /// <summary>Linux before 6.2 has only the last one.</summary>
    private string[] Settings() =>
        [.. new[] { "strict_limit", "max_ratio" }.Select(s => Path.Combine(Writeback, s)).Where(File.Exists).Select(File.ReadAllText)];
}
