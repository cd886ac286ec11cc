using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Compatibility.Tests;

/// <summary>This version opens what each release has stored. The names and patterns are those of eng/record-release.sh.</summary>
public sealed class StoredFolderTests
{
    private const int SizeBytes = 16 << 20;

    /// <summary>The content of the snapshot and of the checkpoint.</summary>
    private static readonly byte[] First = Written(new byte[SizeBytes], 0x5a, 0, 2 << 20);

    private static readonly byte[] Latest = Written(Written(First, 0x6b, 1536 << 10, 1 << 20), 0x7c, 16320 << 10, 64 << 10);

    public static TheoryData<string> ReleasesWith(string state) =>
    [
        .. Directory.GetFiles(StoredFolder.Archives, state + ".tar.xz", SearchOption.AllDirectories)
            .Select(archive => Path.GetFileName(Path.GetDirectoryName(archive))!),
    ];

    [Theory, MemberData(nameof(ReleasesWith), "degraded-killed")]
    public Task Volumes_that_were_killed_while_degraded_keep_everything(string release) => AdoptAsync(release, "degraded-killed");

    [Theory, MemberData(nameof(ReleasesWith), "degraded"), Trait("Run", "rare")]
    public Task Volumes_that_were_stopped_while_degraded_keep_everything(string release) => AdoptAsync(release, "degraded");

    [Theory, MemberData(nameof(ReleasesWith), "killed"), Trait("Run", "rare")]
    public Task Volumes_that_were_killed_keep_everything(string release) => AdoptAsync(release, "killed");

    [Theory, MemberData(nameof(ReleasesWith), "clean"), Trait("Run", "rare")]
    public Task Volumes_that_were_stopped_and_their_backups_keep_everything(string release) => AdoptAsync(release, "clean");

    [Theory, MemberData(nameof(ReleasesWith), "vm"), Trait("Run", "rare")]
    public async Task A_VM_boots_again_with_its_record(string release)
    {
        ToolResult qemu = await Tool.RunAsync(Path.Combine(Built.Repository, "eng/qemu.sh"), [], TimeSpan.FromMinutes(10));
        await using StoredFolder folder = await StoredFolder.UnpackAsync(release, "vm");
        folder.Environment["COLO_QEMU"] = qemu.EnsureSuccess().Trim();
        folder.Environment["COLO_VM_ACCELERATOR"] = "tcg";
        string record = Directory.GetFiles(folder.PathOf("record"), "*.vm").ShouldHaveSingleItem();

        await folder.StartAsync("vm", "up", "-f", folder.PathOf("manifest.yaml"));

        JsonNode vm = JsonNode.Parse(await folder.RunAsync("vm", "status", "-o", "json"))!;
        ((string?)vm["metadata"]!["uid"]).ShouldBe(Path.GetFileNameWithoutExtension(record));
        ((string?)vm["status"]!["phase"]).ShouldBe("Protected");
    }

    private static async Task AdoptAsync(string release, string state)
    {
        await using StoredFolder folder = await StoredFolder.UnpackAsync(release, state);

        // An automatic verify would repair a difference before the test sees it.
        string manifest = await File.ReadAllTextAsync(folder.PathOf("manifest.yaml"));
        await File.WriteAllTextAsync(
            folder.PathOf("manifest.yaml"), manifest.Replace("spec: {", "spec: {verify: {interval: 0s}, ", StringComparison.Ordinal));
        await folder.StartAsync("up", "-f", folder.PathOf("manifest.yaml"));

        folder.AgentLogs.ShouldContain("attached, resync");
        folder.AgentLogs.ShouldNotContain("resync Full");
        await ExpectAsync("plain", Latest, "switchover", "plain");
        if (manifest.Contains("checkpointed", StringComparison.Ordinal))
        {
            await ExpectAsync("checkpointed", First, "failover", "checkpointed", "--recovery-point", "LastCheckpoint");
        }

        if (manifest.Contains("snapshotted", StringComparison.Ordinal))
        {
            await ExpectAsync("snapshotted", First, "snapshot", "revert", "first");
        }

        if (Directory.Exists(folder.PathOf("backups")))
        {
            await folder.StartAsync(
                "backup", "restore", "plain", "restored", "--from", folder.PathOf("backups"), "--password-file", folder.PathOf("password"));
            await folder.ShouldHoldAsync("restored", Latest);
        }

        folder.AgentLogs.ShouldNotContain("do not match their checksums");

        async Task ExpectAsync(string volume, byte[] afterwards, params string[] command)
        {
            await folder.ShouldHoldAsync(volume, Latest);
            await folder.RunAsync("verify", volume);
            await folder.RunAsync(command);
            await folder.ShouldHoldAsync(volume, afterwards);
        }
    }

    private static byte[] Written(byte[] before, byte pattern, int offsetBytes, int lengthBytes)
    {
        byte[] after = [.. before];
        after.AsSpan(offsetBytes, lengthBytes).Fill(pattern);
        return after;
    }
}
