using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A primary gives up a connection whose data is still on its way. The network delivers that data after the next attach.</summary>
public sealed class LateDeliveryTests
{
    [Fact]
    public async Task A_late_write_of_a_former_connection_does_not_reach_the_secondary()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "2000ms");
        await using DelayingRelay path = new(pair.B.ReplicationAddress);
        Peer secondary = new() { Node = "b", ReplicationAddress = path.Address };
        const string uid = "late";
        pair.CreateRecord(uid);
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        await AttachAsync(pair, uid, secondary);

        path.HoldBack();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0xaa, "0", "64k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale, "the write was acknowledged without the secondary");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0xbb, "0", "64k");
        await AttachAsync(pair, uid, secondary);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

        await path.DeliverLateAsync();
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0xbb, "0", "64k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
        (await pair.A.StatusAsync(uid)).Connected.ShouldBeTrue();

        await pair.A.KillAsync();
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0xbb, "0", "64k");
    }

    /// <summary>Retries until the secondary is ready, as the control plane does.</summary>
    private static Task AttachAsync(AgentPair pair, string uid, Peer secondary) => Eventually.TrueAsync(
        async () =>
        {
            try
            {
                await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
                await pair.A.Client.AttachSecondaryAsync(
                    new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = secondary, Wait = true });
                return true;
            }
            catch (RpcException e) when (e.StatusCode == StatusCode.FailedPrecondition)
            {
                return false;
            }
        },
        "the secondary is attached and in sync");
}
