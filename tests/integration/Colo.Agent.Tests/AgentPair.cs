using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Agent.Tests;

/// <summary>Two agents, a and b, with a shared record directory. The methods perform the steps of a control plane.</summary>
public sealed class AgentPair : IAsyncDisposable
{
    public const long SizeBytes = 16 << 20;

    private readonly AgentGroup group;

    private AgentPair(AgentGroup group) => this.group = group;

    public AgentUnderTest A { get; private set; } = null!;

    public AgentUnderTest B { get; private set; } = null!;

    /// <summary>The device under its pool, if the pair was started with one.</summary>
    public FaultyDisk? DiskOfA { get; private set; }

    public FaultyDisk? DiskOfB { get; private set; }

    public ForgetfulPool? PoolOfA { get; private set; }

    public ForgetfulPool? PoolOfB { get; private set; }

    public string ArbiterDirectory => group.ArbiterDirectory;

    /// <summary>Without arguments, the agents may have served earlier tests; see <see cref="AgentGroup.Borrow"/>.</summary>
    public static Task<AgentPair> StartAsync(params string[] extra) => StartAsync(new AgentPair(GroupFor(extra)));

    /// <summary>The agents run in the test's process; see <see cref="Hosted"/>.</summary>
    public static Task<AgentPair> HostAsync(params string[] extra) => StartAsync(new AgentPair(AgentGroup.CreateIn(Hosted.Agent, extra)));

    /// <summary>On disks that can fail.</summary>
    public static Task<AgentPair> StartOnFaultyDisksAsync(params string[] extra) => StartOnFaultyDisksAsync(() => GroupFor(extra));

    /// <summary>
    /// For tests that write much and never stop an agent. On a busy machine, such writes outlast the default peer timeout, and no control
    /// plane would attach the secondary again.
    /// </summary>
    public static Task<AgentPair> StartPatientOnFaultyDisksAsync() =>
        StartOnFaultyDisksAsync(() => AgentGroup.Borrow("--peer-timeout", "5m"));

    /// <summary>On pools that can lose what was not flushed.</summary>
    public static async Task<AgentPair> StartOnForgetfulPoolsAsync()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        AgentPair pair = new(AgentGroup.Create());
        pair.PoolOfA = await ForgetfulPool.CreateAsync(Path.Combine(pair.group.Root, "a"));
        pair.PoolOfB = await ForgetfulPool.CreateAsync(Path.Combine(pair.group.Root, "b"));
        return await StartAsync(pair);
    }

    private static async Task<AgentPair> StartOnFaultyDisksAsync(Func<AgentGroup> createGroup)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        AgentPair pair = new(createGroup());
        pair.DiskOfA = await FaultyDisk.CreateAsync(Path.Combine(pair.group.Root, "a"), "colo-agent-test", canFail: true);
        pair.DiskOfB = await FaultyDisk.CreateAsync(Path.Combine(pair.group.Root, "b"), "colo-agent-test", canFail: true);
        return await StartAsync(pair);
    }

    private static AgentGroup GroupFor(string[] extra) => extra is [] ? AgentGroup.Borrow() : AgentGroup.Create(extra);

    private static async Task<AgentPair> StartAsync(AgentPair pair)
    {
        (pair.A, pair.B) = await AgentUnderTest.BothAsync(pair.group.StartAsync("a"), pair.group.StartAsync("b"));
        return pair;
    }

    /// <summary>Starts an agent c, which the caller disposes.</summary>
    public Task<AgentUnderTest> StartThirdAsync() => AgentUnderTest.StartInAsync(Hosted.Agent, "c", group.Root, ArbiterDirectory);

    /// <summary>Starts an agent that the pair disposes.</summary>
    public Task<AgentUnderTest> AddAsync(string node) => group.StartAsync(node);

    public VolumeRecord Record(string uid) => new VolumeRecordFile(ArbiterDirectory, uid).Read().ShouldNotBeNull();

    public void CreateRecord(string uid, SecondaryState state = SecondaryState.Syncing) =>
        new VolumeRecordFile(ArbiterDirectory, uid)
            .TryCreate(new(uid, 1, "a", "b", state)).Done.ShouldBeTrue();

    /// <summary>A volume with a as primary and b as secondary, both new, in sync.</summary>
    public async Task<string> CreateAsync(string uid, RecoveryPoint recoveryPoint = RecoveryPoint.LatestWrite, long bufferBytes = 0)
    {
        CreateRecord(uid);
        await B.Client.PrepareAsync(Request(uid, 1, Role.Secondary, recoveryPoint, bufferBytes));
        await A.Client.PrepareAsync(Request(uid, 1, Role.Primary, recoveryPoint, bufferBytes));
        await B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None });
        await A.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None, Peer = PeerB });
        Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        return uid;
    }

    public Peer PeerB => new() { Node = "b", ReplicationAddress = B.ReplicationAddress };

    public Peer PeerA => new() { Node = "a", ReplicationAddress = A.ReplicationAddress };

    public static VolumeRef Ref(string uid, long term) => new() { Uid = uid, Term = term };

    public static PrepareRequest Request(
        string uid, long term, Role role, RecoveryPoint recoveryPoint = RecoveryPoint.LatestWrite, long bufferBytes = 0) => new()
    {
        Volume = Ref(uid, term),
        Name = uid,
        Namespace = "test",
        Role = role,
        SizeBytes = SizeBytes,
        RecoveryPoint = recoveryPoint,
        Settings = bufferBytes == 0 ? "" : $$"""{"buffer": {"sizeLimit": "{{bufferBytes}}"} }""",
    };

    public static string ResyncLimit(long bytesPerSecond) => $$"""{"resync": {"maxBytesPerSecond": {{bytesPerSecond}} } }""";

    /// <summary>Changes the record as the control plane does before it promotes b.</summary>
    public long RecordTakeover(string uid, SecondaryState former = SecondaryState.Stale)
    {
        VolumeRecord current = Record(uid);
        VolumeRecord next = current with
        {
            Term = current.Term + 1, Primary = current.Secondary, Secondary = current.Primary, SecondaryState = former,
        };
        new VolumeRecordFile(ArbiterDirectory, uid).TryReplace(current, next).Done.ShouldBeTrue();
        return next.Term;
    }

    public async ValueTask DisposeAsync()
    {
        DiskOfA?.Heal();
        DiskOfB?.Heal();
        await group.ClosePoolsAsync();
        foreach (FaultyDisk? disk in new[] { DiskOfA, DiskOfB })
        {
            await (disk?.DisposeAsync() ?? ValueTask.CompletedTask);
        }

        foreach (ForgetfulPool? pool in new[] { PoolOfA, PoolOfB })
        {
            await (pool?.DisposeAsync() ?? ValueTask.CompletedTask);
        }

        await group.DisposeAsync();
    }
}

/// <summary>Guest I/O through third-party clients.</summary>
public static class Guest
{
    /// <summary>The output of qemu-io for a write to a former primary. It depends on when the primary is fenced.</summary>
    public const string NotServed = "[Ff]ailed|is not the primary|no longer serves|is closed|no export named";

    public static Task<ToolResult> IoAsync(string uri, params string[] commands) =>
        Tool.RunAsync("qemu-io", ["-f", "raw", .. commands.SelectMany(c => new[] { "-c", c }), uri]);

    public static async Task WriteAsync(string uri, byte pattern, string offset, string length) =>
        (await IoAsync(uri, $"write -P {pattern} {offset} {length}", "flush")).EnsureSuccess().ShouldContain("wrote ");

    /// <summary>qemu-io prints "Pattern verification failed" and exits with 1 if a byte differs.</summary>
    public static async Task ExpectAsync(string uri, byte pattern, string offset, string length)
    {
        // -r: opened for writing, qemu-io would flush when it closes, and a flush is held wherever a write is.
        ToolResult read = await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", $"read -P {pattern} {offset} {length}", uri);
        read.EnsureSuccess().ShouldNotContain("verification failed");
    }

    /// <summary>Works on a disk that an agent has locked. No write may be in flight.</summary>
    public static async Task ExpectDiskAsync(string path, byte pattern, string offset, string length)
    {
        ToolResult read = await Tool.RunAsync(
            "qemu-io", "-r", "--image-opts", "-c", $"read -P {pattern} {offset} {length}", Unlocked(path));
        read.EnsureSuccess().ShouldNotContain("verification failed");
    }

    public static async Task ExpectEqualAsync(string left, string right) =>
        (await Tool.RunAsync("qemu-img", "compare", "--image-opts", Unlocked(left), Unlocked(right))).EnsureSuccess()
            .ShouldContain("identical");

    private static string Unlocked(string path) => $"driver=raw,file.driver=file,file.locking=off,file.filename={path}";
}
