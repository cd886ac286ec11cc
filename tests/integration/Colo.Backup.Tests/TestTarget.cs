using System.Collections;
using Colo.Backup.Hosting;
using Colo.Backup.Options;
using Colo.Nbd.Client;
using Colo.Testing.Local;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;

namespace Colo.Backup.Tests;

/// <summary>A colo-backup in this process, its target, a source of snapshots, and stock restic for the same target.</summary>
internal sealed class TestTarget : IAsyncDisposable
{
    public const int Blob = SnapshotServer.BlobBytes, MiB = 1 << 20;
    public const string Repository = "team/volume-1";

    /// <summary>With the real cost, each start of colo-backup or restic would spend half a second on the password.</summary>
    private const int KeyCost = 256;

    private static readonly Lazy<Task<string>> ResticProgram = new(() => InstallAsync("restic"));

    private readonly ShortPauses clock = new();
    private WebApplication? app;
    private GrpcChannel? channel;

    public TestTarget()
    {
        File.WriteAllText(PasswordFile, "correct horse\n");
        Directory.CreateDirectory(Folder);
        Arguments = ["--directory", Folder];
        ResticEnvironment["RESTIC_REPOSITORY"] = Path.Combine(Folder, Repository);
    }

    public TempDirectory Temp { get; } = new();

    public SnapshotServer Agent { get; } = new();

    public string PasswordFile => Temp.File("password");

    public string Folder => Temp.File("target");

    public string[] Arguments { get; set; }

    public Dictionary<string, string> ResticEnvironment { get; } = new(StringComparer.Ordinal);

    public BackupService.BackupServiceClient Api => new(channel);

    public static async Task<string> InstallAsync(string tool) =>
        (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/conda-tool.sh"), [tool], TimeSpan.FromMinutes(10))).EnsureSuccess().Trim();

    public static byte[] RandomBytes(int length, int seed = 1)
    {
        byte[] bytes = new byte[length];
        new Random(seed).NextBytes(bytes);
        return bytes;
    }

    /// <summary>Starts colo-backup, or replaces it with one that knows only what is in the target.</summary>
    public async Task StartAsync(params string[] more)
    {
        await StopAsync();
        app = BackupHost.Build(
            BackupOptions.Command().Read(
                [
                    "--password-file", PasswordFile, "--grpc-listen", "unix:" + Temp.File("grpc"),
                    "--nbd-listen", "unix:" + Temp.File("nbd"),
                    "--restic", await ResticProgram.Value, .. Arguments, .. more,
                ],
                new Hashtable()),
            clock,
            KeyCost);
        await app.StartAsync();
        channel = SnapshotServer.Connect(Temp.File("grpc"));
    }

    public async Task<UploadBackupReply> UploadAsync(UploadBackupRequest request, Func<UploadBackupReply, bool>? until = null)
    {
        UploadBackupReply reply = new();
        until ??= polled => polled.Reference.Length > 0;
        try
        {
            await Eventually.TrueAsync(async () => until(reply = await Api.UploadAsync(request)), "the upload");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"the last reply was {reply}", e);
        }

        return reply;
    }

    public async Task<BackupFailure> FailAsync(UploadBackupRequest request) =>
        (await UploadAsync(request, reply => reply.Failure is not null || reply.Reference.Length > 0)).Failure.ShouldNotBeNull();

    public Task ForgetAsync(ForgetBackupRequest request) =>
        Eventually.TrueAsync(async () => (await Api.ForgetAsync(request)).Done, "forgotten");

    public async Task<OpenBackupReply> OpenAsync(string reference, string asker = "", bool skipDamaged = false, bool random = false)
    {
        OpenBackupRequest request = new() { Reference = reference, Namespace = asker, SkipDamaged = skipDamaged, RandomAccess = random };
        OpenBackupReply reply = new();
        await Eventually.TrueAsync(
            async () => (reply = await Api.OpenAsync(request)) is not { Location: null, Failure: null }, "opened");
        return reply;
    }

    public async Task<NbdClientDevice> ConnectAsync(string reference, bool skipDamaged = false, bool random = false)
    {
        OpenBackupReply reply = await OpenAsync(reference, skipDamaged: skipDamaged, random: random);
        SnapshotLocation location = reply.Location.ShouldNotBeNull(reply.ToString()).For("node-a");
        return await NbdClient.ConnectAsync(
            new NbdClientOptions { Endpoint = NbdEndpoint.Unix(location.Address["unix:".Length..], location.Export) });
    }

    /// <summary>Reads as an agent does: in pieces of 1 MiB, and only where the block status reports data.</summary>
    public async Task<byte[]> RestoreAsync(string reference, bool skipDamaged = false)
    {
        await using NbdClientDevice disk = await ConnectAsync(reference, skipDamaged);
        byte[] bytes = new byte[disk.LengthBytes];
        for (long at = 0; at < bytes.Length;)
        {
            List<BlockExtent> extents = [];
            (await disk.GetExtentsAsync(new(at, Math.Min(MiB, bytes.Length - at)), extents, 1)).ShouldBe(BlockStatus.Ok);
            if (extents[0].Kind == ExtentKind.Data)
            {
                await disk.ReadExactlyAsync(at, bytes.AsMemory((int)at, (int)extents[0].Range.Length));
            }

            at = extents[0].Range.End;
        }

        await Task.Yield();
        return bytes;
    }

    /// <param name="demands">If false, only a scheduled check runs.</param>
    public async Task<CheckBackupReply> CheckAsync(string reference, bool demands = true, bool repairs = false)
    {
        CheckBackupRequest request = new()
        {
            Repository = Repository,
            Backup = reference.Split('/')[^1],
            Demand = demands ? Guid.NewGuid().ToString() : "",
            ReadsData = true,
            Repairs = repairs,
        };
        CheckBackupReply reply = new();
        await Eventually.TrueAsync(async () => !(reply = await Api.CheckAsync(request)).IsRunning, "checked");
        return reply;
    }

    public static void Flip(FileInfo file, long offset)
    {
        byte[] stored = File.ReadAllBytes(file.FullName);
        stored[offset] ^= 1;
        File.WriteAllBytes(file.FullName, stored);
    }

    public async Task<ToolResult> TryResticAsync(params string[] arguments)
    {
        await using RunningTool restic =
            RunningTool.Start(await ResticProgram.Value, ["--no-cache", "--password-file", PasswordFile, .. arguments], ResticEnvironment);
        return await restic.WaitAsync();
    }

    public async Task<string> ResticAsync(params string[] arguments) => (await TryResticAsync(arguments)).EnsureSuccess();

    /// <summary>restic finds no fault in the repository, and both programs restore these bytes.</summary>
    public async Task ShouldHoldAsync(string reference, byte[] expected)
    {
        (await RestoreAsync(reference)).ShouldBe(expected);

        // A sweep may repeat the prune that a removal has just run.
        await ResticAsync("check", "--read-data", "--retry-lock", "1m");
        string folder = Temp.File(Guid.NewGuid().ToString("N"));
        await ResticAsync("restore", reference.Split('/')[^1], "--target", folder);
        (await File.ReadAllBytesAsync(Path.Combine(folder, "disk.raw"))).ShouldBe(expected);
    }

    /// <summary>The files of one kind in a directory target, the largest first.</summary>
    public FileInfo[] Files(string kind) => new DirectoryInfo(Path.Combine(Folder, Repository, kind)) is { Exists: true } folder
        ? [.. folder.GetFiles("*", SearchOption.AllDirectories).Where(file => file is { Name.Length: 64, Exists: true })
            .OrderByDescending(file => file.Length)]
        : [];

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        await Agent.DisposeAsync();
        Temp.Dispose();
    }

    /// <summary>Adds to all durations that colo-backup is measuring.</summary>
    public void Skip(TimeSpan time) => clock.Skipped += time;

    public void SkipDay() => clock.Days++;

    public async Task StopAsync()
    {
        channel?.Dispose();
        if (Interlocked.Exchange(ref app, null) is { } running)
        {
            await running.StopAsync();
            await running.DisposeAsync();
        }
    }

    /// <summary>Timers run a hundred times as fast. The clock does not.</summary>
    private sealed class ShortPauses : TimeProvider
    {
        public TimeSpan Skipped { get; set; }

        public int Days { get; set; }

        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddDays(Days);

        public override long GetTimestamp() => base.GetTimestamp() + (long)(Skipped.TotalSeconds * TimestampFrequency);

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(callback, state, dueTime > TimeSpan.Zero ? dueTime / 100 : dueTime, period);
    }
}
