using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>The exports of a secondary VM on real agents. The primary VM is on a and has token 1. The secondary VM is on b.</summary>
public sealed class FollowerTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    private const int TableOffset = 48;

    [Fact]
    public async Task A_secondary_VM_takes_over_on_the_same_connection_and_the_former_primary_VM_fails()
    {
        await using Vms vms = await StartAsync();
        (await vms.Primary.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await vms.Secondary.ShouldHoldAsync(0);
        (await vms.TriggerAsync()).ShouldBe(BlockStatus.Ok);
        await vms.Secondary.ShouldHoldAsync(0x11);
        (await vms.Primary.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await vms.Secondary.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        (await StatusAsync(vms.Uid)).FollowerToken.ShouldBe(2);

        RecordFailover(vms.Uid);
        (await Should.ThrowAsync<RpcException>(() => PromoteAsync(vms.Uid))).StatusCode.ShouldBe(StatusCode.FailedPrecondition);
        await TakeOverAsync(vms.Uid);

        nodes.Record(vms.Uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        (await vms.Primary.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
        await vms.Secondary.ShouldHoldAsync(0xbb);
        (await vms.Secondary.FillAsync(0xdd)).ShouldBe(BlockStatus.Ok);
        await nodes.AttachAsync(vms.Uid);
        await Guest.ExpectDiskAsync((await StatusAsync(vms.Uid, "a")).DiskPath, 0xdd, "0", "4k");
    }

    private async Task<Vms> StartAsync()
    {
        string uid = await nodes.CreateAsync("a", "b");
        NbdClientDevice primary = await ConnectAsync(uid, "@1", "a");
        (await primary.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
        return new(uid, primary, await ConnectAsync(uid, "/trigger@2"), await ConnectAsync(uid, "/secondary@2"));
    }

    private Task<NbdClientDevice> ConnectAsync(string uid, string suffix, string node = "b") =>
        NbdClient.ConnectAsync($"nbd+unix:///{uid}{suffix}?socket={nodes.Socket(node, uid)}");

    private void RecordFailover(string uid) => nodes.Change(uid, r => r.TakenOver(r.Secondary, SecondaryState.InSync));

    private async Task PromoteAsync(string uid) => await nodes.Client("b").StopAsync(
        new StopRequest { Volume = Ref(uid, 2), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite, WaitForSecondary = true });

    /// <summary>Acts as the keeper and as the control plane. Both retry.</summary>
    private Task TakeOverAsync(string uid) => Task.WhenAll(
        Eventually.TrueAsync(() => SucceedsAsync(PromoteAsync(uid)), "the promotion"),
        Eventually.TrueAsync(() => SucceedsAsync(FlushAsync(uid, "/takeover@2")), "the takeover"));

    private async Task FlushAsync(string uid, string suffix)
    {
        await using NbdClientDevice disk = await ConnectAsync(uid, suffix);
        (await disk.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
    }

    private static async Task<bool> SucceedsAsync(Task call)
    {
        try
        {
            await call;
            return true;
        }
        catch (Exception e) when (e is RpcException or NbdClientException)
        {
            return false;
        }
    }

    private async Task<VolumeStatus> StatusAsync(string uid, string node = "b") =>
        (await nodes.Client(node).StatusAsync(new StatusRequest())).Volumes.Single(volume => volume.Uid == uid);

    private sealed record Vms(string Uid, NbdClientDevice Primary, NbdClientDevice Trigger, NbdClientDevice Secondary) : IAsyncDisposable
    {
        public Task<BlockStatus> TriggerAsync() => Trigger.WriteAsync(TableOffset, new byte[8]).BoundedAsync();

        public async ValueTask DisposeAsync()
        {
            await Primary.DisposeAsync();
            await Trigger.DisposeAsync();
            await Secondary.DisposeAsync();
        }
    }
}
