using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>Changes a bit of, truncates and deletes each kind of file. The seed chooses the file, the place and the remedy.</summary>
public sealed class SeededDamageTests : IAsyncDisposable
{
    private static readonly string[] Kinds = ["data", "tree", "index", "snapshots", "keys", "config", "_spare"];

    private readonly TestTarget target = new();
    private readonly List<(UploadBackupRequest Request, string Reference, byte[] Bytes)> backups = [];
    private int number;

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact, Trait("Run", "rare")]
    public Task No_restore_is_silently_wrong_and_the_next_backup_restores() => RunAsync(seed: 1, withRestic: false);

    [Theory, Trait("Run", "rare")]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public Task Restic_accepts_each_healed_repository(int seed) => RunAsync(seed, withRestic: true);

    private async Task RunAsync(int seed, bool withRestic)
    {
        Random random = new(seed);
        await target.StartAsync();
        foreach ((string kind, string how) in Kinds.SelectMany(kind => new[] { (kind, "flip"), (kind, "truncate"), (kind, "delete") }))
        {
            TestContext.Current.TestOutputHelper!.WriteLine($"{how} {kind}");
            await BackUpAsync(random);
            await BackUpAsync(random);
            Damage(kind, how, random);
            foreach ((_, string reference, byte[] bytes) in backups)
            {
                await ShouldNotDeceiveAsync(reference, bytes, random, mayLose: kind is "data" or "tree" or "snapshots");
            }

            await (random.Next(2) == 0 ? target.CheckAsync("", repairs: true) : Task.CompletedTask);
            await BackUpAsync(random);
            (await target.RestoreAsync(backups[^1].Reference)).ShouldBe(backups[^1].Bytes);
            foreach ((UploadBackupRequest request, _, byte[] bytes) in backups)
            {
                (await target.RestoreAsync((await target.UploadAsync(request)).Reference)).ShouldBe(bytes);
            }

            (await target.CheckAsync("")).Failure.ShouldBeNull();
            await (withRestic ? target.ResticAsync("check", "--read-data") : Task.CompletedTask);
            Directory.Delete(Path.Combine(target.Folder, Repository), recursive: true);
            backups.Clear();
        }
    }

    /// <summary>A restore fails with the cause or is right. One that skips differs exactly in the ranges that it lists.</summary>
    private async Task ShouldNotDeceiveAsync(string reference, byte[] bytes, Random random, bool mayLose)
    {
        bool skips = random.Next(2) == 0;
        byte[]? restored = await TryRestoreAsync(reference, skips);
        OpenBackupReply opened = await target.OpenAsync(reference, skipDamaged: skips);
        BackupDamage? damage = (await target.CheckAsync(reference)).Damage;
        (mayLose || damage is null).ShouldBeTrue($"{damage}");
        if (restored is null)
        {
            opened.Failure.Reason.ShouldBeOneOf("DamagedRepository", "NoSuchBackup");
            (damage.ShouldNotBeNull().LostBytes > 0 && skips).ShouldBeFalse();
            return;
        }

        byte[] expected = [.. bytes];
        (opened.Skipped?.Ranges ?? []).ShouldBe(damage?.Ranges ?? []);
        foreach (LostRange range in opened.Skipped?.Ranges ?? [])
        {
            skips.ShouldBeTrue();
            Array.Clear(expected, (int)range.OffsetBytes, (int)range.LengthBytes);
        }

        restored.ShouldBe(expected);
    }

    private async Task<byte[]?> TryRestoreAsync(string reference, bool skips)
    {
        try
        {
            return (await target.OpenAsync(reference, skipDamaged: skips)).Location is null
                ? null
                : await target.RestoreAsync(reference, skips);
        }
        catch (IOException)
        {
            return null;
        }
    }

    private async Task BackUpAsync(Random random)
    {
        byte[] bytes = backups.Count > 0 ? [.. backups[^1].Bytes] : [.. RandomBytes(3 * Blob, random.Next()), .. new byte[Blob + 512]];
        int changed = random.Next(3 * Blob);
        bytes[changed]++;
        UploadBackupRequest request = target.Agent.Serve(++number, ComputedDisk.Of(bytes), (number - 1, [new(changed, 1)]));
        backups.Add((request, (await target.UploadAsync(request)).Reference, bytes));
    }

    private void Damage(string kind, string how, Random random)
    {
        FileInfo[] files = kind switch
        {
            "config" => [new(Path.Combine(target.Folder, Repository, kind))],
            "data" or "tree" => [.. target.Files("data").Where(pack => (pack.Length > Blob) == (kind == "data"))],
            _ => target.Files(kind),
        };
        FileInfo file = files.OrderBy(each => each.LastWriteTimeUtc).ElementAt(random.Next(files.Length));
        int at = (int)(random.NextDouble() * file.Length);
        switch (how)
        {
            case "flip":
                Flip(file, at);
                break;
            case "truncate":
                File.WriteAllBytes(file.FullName, File.ReadAllBytes(file.FullName)[..(random.Next(4) == 0 ? 0 : at)]);
                break;
            default:
                file.Delete();
                break;
        }
    }
}
