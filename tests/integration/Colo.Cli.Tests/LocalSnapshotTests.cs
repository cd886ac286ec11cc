using System.Text.Json.Nodes;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>`coloctl local snapshot` with real agents. qemu-io is the guest.</summary>
public sealed class LocalSnapshotTests
{
    [Fact]
    public async Task A_snapshot_outlives_its_primary_and_is_restored_and_reverted_to()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(1, "0", "2M");
        (await SnapshotAsync(local, "create", "--name", "good")).ShouldBe("snapshot good is taken\n");
        await local.WriteAsync(2, "1M", "2M");
        (await SnapshotAsync(local, "list")).ShouldMatch(@"good +disk +Ready +2 +64Mi +1\.\d+ MiB");
        (await local.LocalAsync("status")).EnsureSuccess().ShouldContain("1. The newest is good");

        await local.SignalAgentAsync("node-a", "KILL");
        await local.WaitAsync("--serving", "--primary", "node-b");
        await LocalInstallation.ShouldReadFromAsync(await ExportAsync(local, "good", "node-b"), 1, "0", "2M");
        (await SnapshotAsync(local, "restore", "good", "copy")).ShouldStartWith("copy is restored");
        await local.ShouldReadAsync(1, "0", "2M", "copy");
        await local.ShouldReadAsync(0, "2M", "62M", "copy");
        await local.ShouldReadAsync(2, "1M", "2M");

        await local.WaitAsync("--for", "Protected");
        string safety = (await SnapshotAsync(local, "revert", "good")).Split('\n')[0].Split(' ')[^1];
        await local.ShouldReadAsync(1, "0", "2M");
        await local.ShouldReadAsync(0, "2M", "62M");
        await LocalInstallation.ShouldReadFromAsync(await ExportAsync(local, safety, "node-a"), 2, "1M", "2M");

        await ShouldRefuseAsync(local, 2, "exists already", "create", "disk", "--name", "good");
        await ShouldRefuseAsync(local, 2, "lower-case letters", "create", "disk", "--name", "../x");
        await ShouldRefuseAsync(local, 2, "which volume?", "create");
        await ShouldRefuseAsync(local, 2, "no volume 'other'", "create", "disk", "other");
        await ShouldRefuseAsync(local, 2, "named twice", "create", "disk", "disk");
        await ShouldRefuseAsync(local, 2, "no VM 'vm'", "create", "--vm", "vm");
        await ShouldRefuseAsync(local, 2, "no snapshot 'bad'", "revert", "bad");
        await ShouldRefuseAsync(local, 2, "a volume 'disk' exists already", "restore", "good", "disk");

        await ShouldRefuseAsync(local, 2, "Use `backup create`", "create", "disk", "--backup-target", "s3");
        await ShouldRefuseAsync(local, 2, "Use `backup restore`", "restore", "good", "rest", "--skip-damaged");
        await SnapshotAsync(local, "delete", "good");
        await Eventually.TrueAsync(async () => await NamesAsync(local) is [var only] && only == safety, "the deleted snapshot is gone");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_revert_to_a_damaged_snapshot_can_be_replaced_by_one_to_the_former_content()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(1, "0", "2M");
        await SnapshotAsync(local, "create", "--name", "damaged");
        await local.WriteAsync(2, "0", "2M");
        foreach (string layer in Directory.GetFiles(local.State, "snapshot-*.layer", SearchOption.AllDirectories))
        {
            using FileStream file = File.Open(layer, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            file.Position = 3 << 19;
            file.WriteByte(9);
        }

        (await local.LocalAsync("snapshot", "revert", "damaged", "--timeout", "5s")).ExitCode.ShouldNotBe(0);
        string former = (await NamesAsync(local)).Single(name => name != "damaged");

        (await SnapshotAsync(local, "revert", former)).ShouldContain("in place of the revert that had not ended");
        await local.ShouldReadAsync(2, "0", "2M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_of_a_degraded_volume_reaches_the_other_copy_although_the_control_loop_is_killed()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.SignalAgentAsync("node-b", "KILL");
        await local.WriteAsync(1, "0", "2M");
        await SnapshotAsync(local, "create", "--name", "alone");
        await local.WriteAsync(2, "0", "4M");
        await ShouldRefuseAsync(local, 1, "needs the snapshot on each copy", "revert", "alone");

        await local.SignalLoopAsync("KILL");
        (await local.LocalAsync("up")).EnsureSuccess();

        await LocalInstallation.ShouldReadFromAsync(await ExportAsync(local, "alone", "node-b"), 1, "0", "2M");
        await LocalInstallation.ShouldReadFromAsync(await ExportAsync(local, "alone", "node-b"), 0, "2M", "62M");
        (await NamesAsync(local)).ShouldBe(["alone"]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_group_is_reverted_only_as_a_whole_and_restored_with_one_command()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        (await UpAsync(local, "log", "size: 16Mi")).EnsureSuccess();
        string log = await local.GuestUriAsync("log");
        await Task.WhenAll(local.WriteAsync(1, "0", "1M"), LocalInstallation.WriteToAsync(log, 2, "0", "1M"));
        await SnapshotAsync(local, "create", "disk", "log", "--name", "both");
        await Task.WhenAll(local.WriteAsync(3, "0", "1M"), LocalInstallation.WriteToAsync(log, 4, "0", "1M"));

        await using (RunningTool guest = RunningTool.Start("qemu-io", ["-f", "raw", log]))
        {
            await guest.Process.StandardInput.WriteLineAsync("read 0 512");
            await Eventually.TrueAsync(() => guest.Output.Contains("read 512/512", StringComparison.Ordinal), "the guest is connected");
            await ShouldRefuseAsync(local, 1, "log was not reverted: the volume is in use", "revert", "both");
        }

        await local.ShouldReadAsync(3, "0", "1M");
        (await NamesAsync(local)).ShouldBe(["both-disk", "both-log"]);

        await SnapshotAsync(local, "restore", "both", "old");
        await SnapshotAsync(local, "revert", "both");
        foreach ((string volume, int pattern) in new[] { ("disk", 1), ("log", 2), ("old-disk", 1), ("old-log", 2) })
        {
            await local.ShouldReadAsync(pattern, "0", "1M", volume);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task No_volume_of_a_group_serves_while_another_cannot_be_reverted()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        (await UpAsync(local, "log", "size: 16Mi")).EnsureSuccess();
        await local.WriteAsync(1, "0", "2M");
        await SnapshotAsync(local, "create", "disk", "log", "--name", "both");
        await Task.WhenAll(local.WriteAsync(2, "0", "2M"), LocalInstallation.WriteToAsync(await local.GuestUriAsync("log"), 3, "0", "1M"));
        string uid = LocalState.LoadRequired(new(local.State)).Volumes.Single(volume => volume.Name == "disk").Uid;
        foreach (string layer in Directory.GetFiles(local.State, "snapshot-*.layer", SearchOption.AllDirectories)
            .Where(path => path.Contains(uid, StringComparison.Ordinal)))
        {
            using FileStream file = File.Open(layer, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            file.Position = 3 << 19;
            file.WriteByte(9);
        }

        (await local.LocalAsync("snapshot", "revert", "both", "--timeout", "5s")).ExitCode.ShouldNotBe(0);

        await Eventually.TrueAsync(
            async () => (await local.LocalAsync("status", "log", "-o", "json")).Output
                .Contains("It is served when disk of its group is reverted too", StringComparison.Ordinal),
            "log waits for disk");
        IReadOnlyList<LocalSnapshot> all = SnapshotStore.Load(new(local.State), LocalState.LoadRequired(new(local.State)));
        await SnapshotAsync(local, "revert", all.First(snapshot => snapshot.Group != "both").Group!);
        await local.ShouldReadAsync(2, "0", "2M", "disk");
        await local.ShouldReadAsync(3, "0", "1M", "log");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_manifest_restores_a_snapshot_that_fits_and_a_lost_list_loses_no_snapshot()
    {
        await using LocalInstallation local = new();
        await local.UpAsync("  snapshots: {maxCount: 1}");
        await local.WriteAsync(1, "63M", "1M");
        await SnapshotAsync(local, "create", "--name", "first");
        await ShouldRefuseAsync(local, 1, "spec.snapshots.maxCount", "create");

        (await UpAsync(local, "copy", "size: 32Mi, source: {snapshot: first}")).Error.ShouldContain("needs a size of 64Mi");
        await ShouldRefuseAsync(local, 1, "copy is being restored", "delete", "first");
        (await UpAsync(local, "copy", "size: 128Mi, source: {snapshot: first}")).EnsureSuccess();
        await local.ShouldReadAsync(1, "63M", "1M", "copy");

        (await local.LocalAsync("down", "--keep-data")).EnsureSuccess();
        await SnapshotAsync(local, "restore", "first", "starts-the-agents");
        await local.ShouldReadAsync(1, "63M", "1M", "starts-the-agents");
        (await local.LocalAsync("down", "--keep-data")).EnsureSuccess();
        await File.WriteAllTextAsync(new LocalLayout(local.State).Snapshots, "{");
        (await local.LocalAsync("up")).Error.ShouldContain("If you remove this file");
        File.Delete(new LocalLayout(local.State).Snapshots);
        (await local.LocalAsync("up")).EnsureSuccess();
        await Eventually.TrueAsync(async () => (await NamesAsync(local)).Length > 0, "the snapshot is found");
        string found = (await NamesAsync(local)).ShouldHaveSingleItem();
        await LocalInstallation.ShouldReadFromAsync(await ExportAsync(local, found, "node-a"), 1, "63M", "1M");
    }

    internal static async Task<string[]> NamesAsync(LocalInstallation local) =>
        [.. JsonNode.Parse(await SnapshotAsync(local, "list", "-o", "json"))!.AsArray().Select(s => (string)s!["metadata"]!["name"]!)];

    private static async Task<string> SnapshotAsync(LocalInstallation local, params string[] arguments) =>
        (await local.LocalAsync("snapshot", arguments)).EnsureSuccess();

    private static async Task ShouldRefuseAsync(LocalInstallation local, int code, string reason, params string[] arguments)
    {
        ToolResult result = await local.LocalAsync("snapshot", arguments);
        result.Error.ShouldContain(reason);
        result.ExitCode.ShouldBe(code);
    }

    private static async Task<ToolResult> UpAsync(LocalInstallation local, string name, string spec)
    {
        await File.WriteAllTextAsync(
            local.Manifest,
            $$"""{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: {{name}} }, spec: { {{spec}} } }""");
        return await local.LocalAsync("up", "-f", local.Manifest);
    }

    /// <summary>Waits until this node holds the snapshot, and returns the URI from which it can be read there.</summary>
    private static async Task<string> ExportAsync(LocalInstallation local, string snapshot, string node)
    {
        SnapshotLocation? location = null;
        ControlRequest locate = new(ControlVerb.Snapshots) { Snapshots = new(SnapshotVerb.Locate, snapshot) };
        await Eventually.TrueAsync(
            async () => (location = (await new ControlClient(new(local.State)).SendAsync(locate, CancellationToken.None))
                .Snapshots!.Locations.FirstOrDefault(found => found.Node == node)) is not null,
            $"{node} holds {snapshot}");
        return $"nbd+unix:///{location!.For(node).Export}?socket={location.Address["unix:".Length..]}";
    }
}
