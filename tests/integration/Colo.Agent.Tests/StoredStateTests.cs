using System.Text;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Linux;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>Invalid states are rejected even if their checksum is right. The fuzzer found these cases.</summary>
public sealed class StoredStateTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    [Theory]
    [InlineData("\"plainExportName\": \"\"", "\"plainExportName\": null")]
    [InlineData("\"generation\": \"g\"", "\"generation\": null")]
    [InlineData("\"role\": \"Primary\"", "\"role\": \"Unspecified\"")]
    [InlineData("\"medium\": \"Memory\"", "\"medium\": 77")]
    [InlineData(
        "\"peer\": null", "\"peer\": {\"node\": null, \"replicationAddress\": \"b:1\", \"exportName\": \"\", \"qmpAddress\": \"\"}")]
    [InlineData("\"arbiterDirectory\": \"/run/records\"", "\"arbiterDirectory\": \"records\"")]
    public void A_state_with_a_part_missing_or_unknown_is_damaged(string good, string bad)
    {
        string path = Path.Combine(Directory.CreateDirectory(directory.File("v")).FullName, ReplicaFiles.StateFileName);
        StoredReplicaFile file = new(path);
        file.Write(State());
        file.Read().ShouldBe(State());
        string text = Encoding.UTF8.GetString(new AtomicFile(path, "replica").Read()!.Bytes.Span);
        text.ShouldContain(good);
        new AtomicFile(path, "replica").Write(Encoding.UTF8.GetBytes(text.Replace(good, bad, StringComparison.Ordinal)));
        Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path).Read()).Kind.ShouldBe(VolumeFaultKind.Damaged);
    }

    [Fact]
    public void An_older_lineage_without_other_copies_is_read() => LineageJson.Read(
        """{"version":1,"term":3,"history":[],"suspects":[],"atRisk":[],"life":"a","peerNode":"b","peerLife":"c","writes":5}"""u8,
        diskBytes: 1 << 20)
        .Copies.ShouldBeEmpty();

    [Fact]
    public void An_older_state_without_a_record_ID_is_read()
    {
        string path = Path.Combine(Directory.CreateDirectory(directory.File("v")).FullName, ReplicaFiles.StateFileName);
        new StoredReplicaFile(path).Write(State());
        string text = Encoding.UTF8.GetString(new AtomicFile(path, "replica").Read()!.Bytes.Span);
        string older = string.Join('\n', text.Split('\n').Where(
            line => !line.Contains("\"record", StringComparison.Ordinal) && !line.Contains("\"mayHoldData", StringComparison.Ordinal)));
        older.Length.ShouldBeLessThan(text.Length);
        new AtomicFile(path, "replica").Write(Encoding.UTF8.GetBytes(older));

        new StoredReplicaFile(path).Read().ShouldBe(State());
    }

    [Fact]
    public void A_state_without_settings_gets_those_of_its_buffer_and_its_resync()
    {
        string path = Path.Combine(Directory.CreateDirectory(directory.File("v")).FullName, ReplicaFiles.StateFileName);
        ReplicaBuffer buffer = new(Contracts.BufferMedium.Disk, 5 << 20, Contracts.BufferFullPolicy.Detach);
        new StoredReplicaFile(path).Write(
            State() with { Version = 1, Spec = State().Spec with { Buffer = buffer, ResyncBytesPerSecond = 7, Settings = null! } });

        StoredReplica read = new StoredReplicaFile(path).Read().ShouldNotBeNull();

        read.Spec.Settings.Resync.MaxBytesPerSecond.ShouldBe(7);
        (read.Version, read.Spec.WantedBuffer).ShouldBe((StoredReplica.TwoCopiesVersion, buffer));
    }

    [Fact]
    public void A_state_that_is_torn_corrupt_or_of_a_newer_agent_is_damaged()
    {
        string path = Path.Combine(Directory.CreateDirectory(directory.File("v")).FullName, ReplicaFiles.StateFileName);
        new StoredReplicaFile(path).Write(State());

        // The rest of the slot is unused.
        byte[] good = File.ReadAllBytes(path).AsSpan().TrimEnd((byte)0).ToArray();
        for (int at = 0; at < good.Length; at++)
        {
            byte[] bad = [.. good];
            bad[at] ^= 0x10;
            File.WriteAllBytes(path, bad);
            Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path).Read(), $"byte {at}").Kind
                .ShouldBe(VolumeFaultKind.Damaged);
            File.WriteAllBytes(path, good[..at]);
            Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path).Read(), $"{at} bytes").Kind
                .ShouldBe(VolumeFaultKind.Damaged);
        }

        File.WriteAllBytes(path, good);
        new StoredReplicaFile(path).Write(State() with { Version = StoredReplica.CurrentVersion + 1 });
        Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path).Read()).Message.ShouldContain("newer than this agent");
    }

    [Theory]
    [InlineData("memory.seen")]
    [InlineData("v/replica.seen")]
    public void Either_guard_detects_a_rolled_back_state_and_a_damaged_guard_is_refused(string kept)
    {
        string path = Path.Combine(Directory.CreateDirectory(directory.File("v")).FullName, ReplicaFiles.StateFileName);
        string[] guards = [directory.File("memory.seen"), directory.File("v/replica.seen")];
        new StoredReplicaFile(path, guards).Begin(State());
        byte[] old = File.ReadAllBytes(path);
        new StoredReplicaFile(path, guards).Write(State() with { HighestTerm = 4 });
        new StoredReplicaFile(path, guards).Read()!.HighestTerm.ShouldBe(4);
        File.WriteAllBytes(path, old);
        File.Delete(guards.Single(w => w != directory.File(kept)));
        Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path, guards).Read()).Message.ShouldContain("old copy");
        byte[] note = File.ReadAllBytes(directory.File(kept));
        note[^1] ^= 1;
        File.WriteAllBytes(directory.File(kept), note);
        Should.Throw<VolumeFaultException>(() => new StoredReplicaFile(path, guards).Read()).Message.ShouldContain(directory.File(kept));
    }

    /// <summary>
    /// The disk may have lost writes when a slow flush was interrupted. The buffers are in memory, and the promotion can be completed only
    /// with them.
    /// </summary>
    [Fact]
    public async Task Buffers_of_an_unfinished_promotion_count_although_the_disk_may_have_lost_writes()
    {
        AgentOptions options =
            new() { NodeName = "n", Pools = new() { ["default"] = directory.Path }, MemoryBufferDirectory = directory.File("mem") };
        Directory.CreateDirectory(options.MemoryBufferDirectory);
        StoredReplica state = State() with { BootId = BootId.Current };
        ReplicaSpec secondary = state.Spec with { Role = Contracts.Role.Secondary };
        ReplicaFiles before = Open();
        before.Create();
        before.CreateDisk(state.Spec.SizeBytes);
        before.CacheLife(state);
        EpochStore buffers = (EpochStore)before.Buffers(secondary);
        await buffers.CommitAsync(new(7, EpochPhase.Committing));
        File.WriteAllBytes(Path.Combine(directory.File("mem"), "n", "v", "flush.slow"), []);

        ReplicaFiles after = Open();
        after.CacheLife(state).ShouldNotBe(state.BootId);

        after.Buffers(state.Spec).Read().Phase.ShouldBe(EpochPhase.Committing);
        after.Buffers(secondary).Read().Phase.ShouldBe(EpochPhase.None, "for a secondary they are no view of its disk any more");

        ReplicaFiles Open() => new(options, new BufferMemory(options), "default", "v");
    }

    [Fact]
    public async Task An_idle_buffer_in_memory_keeps_its_reservation_even_after_a_restart()
    {
        AgentOptions options =
            new() { NodeName = "n", Pools = new() { ["default"] = directory.Path }, MemoryBufferDirectory = directory.File("mem") };
        Directory.CreateDirectory(options.MemoryBufferDirectory);
        ReplicaSpec spec = State().Spec with { Role = Contracts.Role.Secondary, WithoutCheckpoints = true };
        BufferMemory before = new(options), after = new(options);

        await new ReplicaFiles(options, before, "default", "v").Buffers(spec).CommitAsync(new(1, EpochPhase.Viewless));
        before.ReservedBytes.ShouldBe(spec.Buffer.LimitBytes);

        IBufferStore adopted = new ReplicaFiles(options, after, "default", "v").Buffers(spec);
        after.ReservedBytes.ShouldBe(spec.Buffer.LimitBytes);
        adopted.Clear();
        after.ReservedBytes.ShouldBe(0);
    }

    public void Dispose() => directory.Dispose();

    private static StoredReplica State() => new()
    {
        Version = StoredReplica.CurrentVersion,
        HighestTerm = 3,
        Generation = "g",
        Spec = new(
            "v", 3, Contracts.Role.Primary, "disk", "vms", 1 << 20, "default",
            new(Contracts.BufferMedium.Memory, 1 << 20, Contracts.BufferFullPolicy.Checkpoint), Contracts.RecoveryPoint.LatestWrite, null,
            "/run/records", 0, "",
            GuestTcp: false, Settings: Contracts.ReplicaSettings.Parse("{}")),
    };
}
