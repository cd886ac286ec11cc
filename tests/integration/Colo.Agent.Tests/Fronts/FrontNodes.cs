using Colo.Contracts;
using Colo.Fronts;
using Colo.Testing;
using Colo.Testing.Tls;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>
/// Four agents with a certificate each. The agents of a and b are processes. Those of x and y run in the test and have the fronts. Tests
/// may kill a. The way from y to b leads through a relay. Only a limits guests to the nodes with a replica. The methods perform the steps
/// of a control plane.
/// </summary>
public sealed class FrontNodes : IAsyncLifetime
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly Dictionary<string, (Contracts.Agent.AgentClient Client, string Address)> nodes = [];
    private readonly Dictionary<string, AgentInProcess> users = [];
    private readonly Dictionary<string, string> guestAddresses = [];

    public AgentUnderTest A { get; private set; } = null!;

    public AgentUnderTest B { get; private set; } = null!;

    public TestAuthority Authority { get; } = new("cluster-ca");

    internal DelayingRelay FromYToB { get; private set; } = null!;

    private string Records => directory.File("arbiter");

    public async ValueTask InitializeAsync()
    {
        List<string> ofA = [.. await ArgumentsAsync("a")], ofB = [.. await ArgumentsAsync("b"), "--guest-nodes", "all"];
        A = new("a", directory.File("a"), ofA) { ArbiterDirectory = Records };
        B = new("b", directory.File("b"), ofB) { ArbiterDirectory = Records };
        ofA.AddRange(["--peer-address", $"b={B.ReplicationAddress}"]);
        ofB.AddRange(["--peer-address", $"a={A.ReplicationAddress}"]);
        await Task.WhenAll(A.StartAsync(), B.StartAsync());
        (nodes["a"], nodes["b"]) = ((A.Client, A.ReplicationAddress), (B.Client, B.ReplicationAddress));
        FromYToB = new(B.ReplicationAddress);
        await StartUserAsync("x", $"b={B.ReplicationAddress}");
        await StartUserAsync("y", $"b={FromYToB.Address}", $"x={nodes["x"].Address}");
    }

    public Contracts.Agent.AgentClient Client(string node) => nodes[node].Client;

    public AgentInProcess User(string node) => users[node];

    public string GuestAddress(string node) => guestAddresses[node];

    public string Socket(string node, string name) => Path.Combine(directory.File(node), "s", name + ".sock");

    public VolumeRecord Record(string uid) => new VolumeRecordFile(Records, uid).Read().ShouldNotBeNull();

    public void LoseRecord(string uid) => new VolumeRecordFile(Records, uid).Delete();

    public VolumeRecord Change(string uid, Func<VolumeRecord, VolumeRecord> change)
    {
        while (true)
        {
            VolumeRecord current = Record(uid);
            if (new VolumeRecordFile(Records, uid).TryReplace(current, change(current)) is { Done: true, Current: { } changed })
            {
                return changed;
            }
        }
    }

    /// <summary>Creates a volume whose replicas are in sync, and returns its UID.</summary>
    public async Task<string> CreateAsync(string primary, string secondary)
    {
        if (A.HasExited)
        {
            await A.StartAsync();
        }

        string uid = Guid.NewGuid().ToString("N")[..8];
        new VolumeRecordFile(Records, uid).TryCreate(new(uid, 1, primary, secondary, SecondaryState.Syncing)).Done.ShouldBeTrue();
        await Client(secondary).PrepareAsync(Prepare(uid, 1, Role.Secondary));
        await Client(primary).PrepareAsync(Prepare(uid, 1, Role.Primary));
        await Client(secondary).StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None });
        await Client(primary).StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None, Peer = PeerOf(secondary) });
        return uid;
    }

    /// <param name="limits">The section of the spec, as JSON.</param>
    public async Task LimitAsync(string uid, string limits)
    {
        PrepareRequest request = Prepare(uid, Record(uid).Term, Role.Primary);
        request.Settings = $$"""{"limits": {{limits}} }""";
        await Client(Record(uid).Primary).PrepareAsync(request);
    }

    public IVolumeFront Open(string node, string uid, ConsumerAccess access = ConsumerAccess.Exclusive, long token = 0) =>
        users[node].Fronts.Open(new("test", uid, uid, SizeBytes, access, token) { CacheFile = directory.File($"cache-{node}-{uid}") });

    /// <summary>Opens a front and grants it. An exclusive grant revokes the former consumer.</summary>
    public async Task<IVolumeFront> OpenGrantedAsync(string node, string uid, ConsumerAccess access = ConsumerAccess.Exclusive)
    {
        IVolumeFront front = Open(node, uid, access);
        await Eventually.TrueAsync(async () => await users[node].ReportOfAsync(uid) is not null, "the front is reported");
        Change(uid, r => r with { Consumers = [.. access == ConsumerAccess.Shared ? r.Consumers : [], new(node, r.Revision + 1, access)] });
        await Eventually.TrueAsync(() => front.Obstacle is null, "the front is connected");
        return front;
    }

    public async Task SwitchOverAsync(string uid)
    {
        VolumeRecord former = Record(uid);
        await Client(former.Primary).ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, former.Term) });
        VolumeRecord next = Change(uid, r => r.TakenOver(r.Secondary, SecondaryState.InSync));
        VolumeRef volume = Ref(uid, next.Term);
        await Client(next.Primary).StopAsync(new StopRequest { Volume = volume, Failover = true, WaitForSecondary = true });
        await AttachAsync(uid);
    }

    /// <summary>Returns when the secondary is in sync.</summary>
    public async Task AttachAsync(string uid)
    {
        VolumeRecord record = Record(uid);
        VolumeRef volume = Ref(uid, record.Term);
        await Client(record.Secondary).PrepareAsync(Prepare(uid, record.Term, Role.Secondary));
        await Client(record.Secondary).StartAsync(new StartRequest { Volume = volume });
        await Client(record.Primary).AttachSecondaryAsync(
            new AttachSecondaryRequest { Volume = volume, Peer = PeerOf(record.Secondary), Wait = true });
    }

    /// <summary>An agent that died during a slow flush assumes the same loss as after a power failure.</summary>
    public async Task LoseCacheOfAAsync(string uid)
    {
        await A.KillAsync();
        string memory = Directory.CreateDirectory(Path.Combine(A.BufferDirectory, "a", uid)).FullName;
        await File.WriteAllTextAsync(Path.Combine(memory, "flush.slow"), "");
        await A.StartAsync();
    }

    public async Task FailOverAsync(string uid, bool isForced = false, RecoveryPoint recorded = RecoveryPoint.LatestWrite)
    {
        Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        VolumeRecord next = Change(uid, r => r.TakenOver(r.Secondary, SecondaryState.Stale, isForced, recorded));
        await Client(next.Primary).StopAsync(new StopRequest { Volume = Ref(uid, next.Term), Failover = true });
    }

    public async ValueTask DisposeAsync()
    {
        await A.DisposeAsync();
        await B.DisposeAsync();
        foreach (AgentInProcess user in users.Values)
        {
            await user.DisposeAsync();
        }

        await FromYToB.DisposeAsync();
        Authority.Dispose();
        directory.Dispose();
    }

    private static PrepareRequest Prepare(string uid, long term, Role role)
    {
        PrepareRequest request = Request(uid, term, role);
        (request.WithoutCheckpoints, request.GuestTcp) = (true, true);
        return request;
    }

    private Peer PeerOf(string node) => new() { Node = node, ReplicationAddress = nodes[node].Address };

    /// <summary>The peer timeout is long, so that a busy machine does not cost a volume its secondary.</summary>
    private async Task<string[]> ArgumentsAsync(string node)
    {
        string certificates = directory.File("tls-" + node);
        await Authority.MountAsync(certificates, $"{node}.{TestAuthority.AgentName}");
        guestAddresses[node] = $"127.0.0.1:{LoopbackPort.FindFree()}";
        return
        [
            "--tls-directory", certificates, "--peer-timeout", "1m", "--shutdown-timeout", "10s", "--guest-listen", guestAddresses[node],
        ];
    }

    private async Task StartUserAsync(string node, params string[] peers)
    {
        AgentCommandLine commandLine = new(node, directory.File(node)) { ReplicationAddress = $"127.0.0.1:{LoopbackPort.FindFree()}" };
        users[node] = await AgentInProcess.StartAsync(
            commandLine,
            [
                "--arbiter-directory", Records,
                .. await ArgumentsAsync(node),
                "--guest-nodes", "all",
                .. peers.Append($"a={A.ReplicationAddress}").SelectMany(peer => new[] { "--peer-address", peer }),
            ]);
        nodes[node] = (users[node].Client, commandLine.ReplicationAddress);
    }
}
