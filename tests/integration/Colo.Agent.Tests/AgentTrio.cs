using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>One volume with copies in sync on a, b and c. The methods perform the steps of a control plane.</summary>
public sealed class AgentTrio(AgentPair pair, AgentUnderTest third) : IAsyncDisposable
{
    public const string Uid = "three";

    public AgentUnderTest A => pair.A;

    public AgentUnderTest B => pair.B;

    public AgentUnderTest C => third;

    public VolumeRecord Record => pair.Record(Uid);

    public AgentUnderTest Primary => On(Record.Primary);

    public string GuestUri => Primary.GuestUri(Uid);

    public static async Task<AgentTrio> StartAsync()
    {
        AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "1m");
        AgentTrio trio = new(pair, await pair.AddAsync("c"));
        await pair.CreateAsync(Uid);
        await Guest.WriteAsync(trio.GuestUri, 0x11, "0", "8M");
        trio.Change(record => record.WithAdded("c"));
        await trio.AttachAsync("c");
        return trio;
    }

    public AgentUnderTest On(string node) => new[] { A, B, C }.Single(agent => agent.Node == node);

    public void Change(Func<VolumeRecord, VolumeRecord> change)
    {
        VolumeRecord current = Record;
        new VolumeRecordFile(pair.ArbiterDirectory, Uid).TryReplace(current, change(current)).Done.ShouldBeTrue();
    }

    /// <summary>Returns the bytes that its resync had to compare or copy.</summary>
    public async Task<long> AttachAsync(string node)
    {
        (AgentUnderTest agent, VolumeRef volume) = (On(node), Ref(Uid, Record.Term));
        Peer peer = new() { Node = node, ReplicationAddress = agent.ReplicationAddress };
        PrepareRequest prepare = Request(Uid, volume.Term, Role.Secondary);
        (prepare.Settings, prepare.WithoutCheckpoints) = ("""{"replicas": 3}""", true);
        await agent.Client.PrepareAsync(prepare);
        await Eventually.TrueAsync(TryAttachAsync, $"{node} is attached");
        Record.IsInSync(node).ShouldBeTrue();
        return (await Primary.StatusAsync(Uid)).Peers.Single(report => report.Node == node).ResyncedBytes;

        async Task<bool> TryAttachAsync()
        {
            try
            {
                await agent.Client.StartAsync(new StartRequest { Volume = volume });
                await Primary.Client.AttachSecondaryAsync(new() { Volume = volume, Peer = peer, Wait = true });
                return true;
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.FailedPrecondition or StatusCode.Unavailable)
            {
                return false;
            }
        }
    }

    public async Task FailOverAsync(string node)
    {
        Change(record => record.TakenOver(node, SecondaryState.InSync));
        await On(node).Client.StopAsync(new StopRequest { Volume = Ref(Uid, Record.Term), Failover = true });
        await UntilInSyncAsync();
    }

    public Task UntilInSyncAsync(params string[] nodes) =>
        Eventually.TrueAsync(() => Record.Candidates.Order().SequenceEqual(nodes), $"exactly [{string.Join(", ", nodes)}] are in sync");

    public async Task ExpectEqualDisksAsync()
    {
        foreach (string node in Record.Candidates)
        {
            await Guest.ExpectEqualAsync(Primary.DiskPath(Uid), On(node).DiskPath(Uid));
        }
    }

    public ValueTask DisposeAsync() => pair.DisposeAsync();
}
