using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>A node's pool is reverted to a snapshot, with real agents and a real NBD client. No verify helps.</summary>
public sealed class SnapshotTests
{
    [Theory]
    [InlineData(Role.Primary, true)]
    [InlineData(Role.Primary, false)]
    [InlineData(Role.Secondary, true)]
    public async Task A_node_that_is_reverted_to_a_snapshot_loses_no_flushed_write(Role role, bool isRunning)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        VerifySpec never = new() { Interval = Duration.FromSeconds(0) };
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = never } };
        await volume.UntilProtectedAsync();
        string node = role == Role.Primary ? volume.Record.Primary : volume.Record.Secondary;
        await (isRunning ? Task.CompletedTask : volume[node].TerminateAsync());
        await volume.PoolOf(node).TakeSnapshotAsync();
        await (isRunning ? Task.CompletedTask : volume[node].StartAsync());
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);

        // A clean stop empties the primary's activity log, so that only the sync points reveal the revert.
        await volume[volume.Record.Primary].TerminateAsync();
        await (role == Role.Primary ? Task.CompletedTask : volume[node].KillAsync());
        await volume.PoolOf(node).RevertAsync();
        Directory.Delete(volume[node].BufferDirectory, recursive: true);
        await volume[node].StartAsync();
        await (role == Role.Primary ? Task.CompletedTask : volume[volume.Record.Primary].StartAsync());
        await volume.RestartControlPlaneAsync();
        await volume.UntilProtectedAsync();

        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
        volume.Intent = VolumeIntent.None with { SwitchOverTo = volume.Record.Secondary };
        await volume.UntilAsync(r => volume.Intent.SwitchOverTo is null && r.Status.Phase == VolumePhase.Protected, "it has switched over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Fact]
    public async Task A_rebuilt_record_still_rejects_a_reverted_primary()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        string node = volume.Record.Primary;
        await volume[node].TerminateAsync();
        await volume.PoolOf(node).TakeSnapshotAsync();
        await volume[node].StartAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await volume[node].TerminateAsync();
        await volume.PoolOf(node).RevertAsync();
        Directory.Delete(volume[node].BufferDirectory, recursive: true);
        await volume[node].StartAsync();
        await Eventually.TrueAsync(
            async () => (await volume[node].StatusAsync(VolumeFixture.Uid)).Fault.Contains("older copy", StringComparison.Ordinal),
            "the record rejects it");
        string content = volume.Record.Content;

        File.Delete(volume.Records.Path);
        await volume.RestartControlPlaneAsync();
        await volume.UntilAsync(_ => volume.Records.Read() is not null, "the record is rebuilt");

        volume.Record.Content.ShouldBe(content);
    }

    [Fact]
    public async Task A_newer_copy_is_kept_for_good_if_it_was_replaced_while_a_reverted_primary_served()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume =
            await VolumeFixture.StartAsync(nodes: 3, canLosePower: true, arguments: ["--takeover-timeout", "1s"]);
        await volume.UntilProtectedAsync();
        (string reverted, string newer) = (volume.Record.Primary, volume.Record.Secondary);
        await volume.PoolOf(reverted).TakeSnapshotAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await volume[reverted].TerminateAsync();
        await volume[newer].KillAsync();
        await volume.PoolOf(reverted).RevertAsync();
        Directory.Delete(volume[reverted].BufferDirectory, recursive: true);
        await volume[reverted].StartAsync();
        volume.Excluded.Add(newer);
        await volume.UntilAsync(r => volume.Record.Secondary != newer && r.Status.Phase == VolumePhase.Protected, "it is replaced");

        await volume[newer].StartAsync();
        await volume.UntilAsync(r => r.Deleted.Contains(newer), "the leftover is removed");

        volume.Events.ShouldContain(e => e.Reason == VolumeEvent.ReplicaSetAside);
        Directory.GetDirectories(Path.Combine(volume[newer].PoolDirectory, ".set-aside"), "kept-*").ShouldHaveSingleItem();
    }
}
