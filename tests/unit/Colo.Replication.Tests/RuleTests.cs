using System.Reflection;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Replication.Tests.Layers;
using static Colo.Replication.Tests.Kit.Pair;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests;

/// <summary>The assertions of the lineage, the layers and the stored state. No input can break one, so each test plants a bug.</summary>
public sealed class RuleTests
{
    private const BindingFlags Private = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly GenerationId First = GenerationId.New(), Second = GenerationId.New(), Third = GenerationId.New();

    private static readonly LineageRecord InSync = new()
    {
        Term = 2,
        Current = Second,
        History = [First],
        Attached = true,
        PeerNode = "b",
        SyncPoint = 5,
        PeerSyncPoint = 5,
        Life = "life",
        Guests = new(null, null, Token: 7),
    };

    private static readonly LineageRecord Same = InSync with { Writes = 1 };

    private static readonly Dictionary<string, LineageRecord> IllegalChanges = new(StringComparer.Ordinal)
    {
        ["never falls"] = Same.Begin(Third) with { Term = 1 },
        ["a new term begins a generation"] = Same with { Term = 3 },
        ["never returns"] = Same.Begin(First),
        ["the history has"] = Same with { Current = Third },
        ["erases the generation"] = Same with { Target = Third },
        ["invalidates earlier reports"] = InSync.Begin(Third),
        ["the oldest generation"] = Same.Begin(Third) with { Base = First },
        ["a new map begins"] = Same with { Base = Second },
        ["a sync point falls"] = Same with { SyncPoint = 4 },
        ["loses its secondary"] = Same with { Attached = false },
        ["replaces the partner"] = Same with { PeerNode = "c" },
        ["each lost cache"] = Same with { Life = "next" },
        ["stays fenced"] = Same with { Guests = default },
    };

    public static TheoryData<string> Rules => [.. IllegalChanges.Keys];

    [Theory, MemberData(nameof(Rules))]
    public void An_illegal_change_of_the_lineage_names_its_rule(string rule) =>
        Should.Throw<InvariantException>(() => LineageRules.Check(InSync, IllegalChanges[rule])).Message.ShouldContain(rule);

    [Fact]
    public async Task An_illegal_change_of_the_lineage_is_not_stored_and_stops_the_secondary()
    {
        ReplicaLineage lineage = await ReplicaLineage.OpenAsync(new MemoryLineageStore(), Grain, "life", () => First);
        await lineage.BeginTermAsync(One);
        await using SecondaryReplica secondary = await StartAsync(new Testing.MemoryDisk(Grain), lineage);

        await Should.ThrowAsync<InvariantException>(async () => await lineage.BeginTermAsync(new(2)));

        lineage.Record.Term.ShouldBe(1);
        await ShouldBeStoppedAsync(secondary, "a new term begins a generation");
    }

    [Fact]
    public async Task A_grain_whose_old_content_is_not_durable_is_not_overwritten()
    {
        byte[] old = new Random(1).RandomBytes(Grain);
        VolatilePool pool = new([.. old]);
        await using LayeredDisk disk = await pool.OpenAsync();
        await using SecondaryReplica secondary = await StartAsync(disk, await new MemoryLineageStore().OpenAsync(disk));
        await disk.CutAsync(1);
        await disk.PutAsync(0, new byte[512]);
        LayerFile file = ((IFetchOwner)disk).Layers[0].File!;
        await file.FlushAsync();
        file.Durable.ClearAll();

        (await disk.FlushAsync()).ShouldBe(BlockStatus.Shutdown);

        pool.Disk.Cache.ShouldBe(old);
        await ShouldBeStoppedAsync(secondary, "before its old content is durable");
    }

    [Fact]
    public async Task A_bug_in_a_fetch_stops_the_secondary_and_is_not_retried()
    {
        VolatilePool pool = new(new byte[Grain]);
        await using LayeredDisk disk = await pool.OpenAsync();
        await using SecondaryReplica secondary = await StartAsync(disk, await new MemoryLineageStore().OpenAsync(disk));
        SnapshotIdentity older = new(await disk.CutAsync(2)) { Id = Id(1), TimeUnixMilliseconds = 1 };
        int attempts = 0;

        for (int i = 0; i < 2; i++)
        {
            disk.StartFetch(older, commonId: null, PlantAsync, ["source"]);
            await disk.Fetched;
        }

        attempts.ShouldBe(1);
        pool.Layers.Select(layer => layer.Id).ShouldBeUnique();
        await ShouldBeStoppedAsync(secondary, "a snapshot has one layer");

        async Task<IBlockDevice> PlantAsync(string? since, CancellationToken token)
        {
            attempts++;
            Layer twin = new(older, SnapshotStage.Complete) { File = ((IFetchOwner)disk).Layers[0].File };
            typeof(LayeredDisk).GetField("chain", Private)!.SetValue(disk, (Layer[])[twin, .. ((IFetchOwner)disk).Layers]);
            return await disk.OpenSnapshotAsync(Id(2));
        }
    }

    [Theory]
    [InlineData(2, Role.Primary, "one role in a term")]
    [InlineData(3, Role.Primary, "only a promotion")]
    [InlineData(1, Role.Secondary, "an outdated term")]
    public async Task An_illegal_role_or_term_is_not_stored_and_stops_the_replica(long term, Role role, string rule)
    {
        List<InvariantException> bugs = [];
        ReplicaMetadata metadata = new(new StoredFillTests.NoFile(), TimeProvider.System, bugs.Add);
        StoredReplica first = new() { Version = StoredReplica.CurrentVersion, Spec = StoredFillTests.Spec, HighestTerm = 2 };
        await metadata.BeginAsync(first);

        await Should.ThrowAsync<InvariantException>(() => metadata.TryUpdateAsync(
            known => known with { Spec = known.Spec with { Term = term, Role = role }, HighestTerm = 3 }));

        bugs.ShouldHaveSingleItem().Message.ShouldContain(rule);
        metadata.Current.ShouldBe(first);
    }

    private static async Task<SecondaryReplica> StartAsync(IBlockDevice disk, ReplicaLineage lineage)
    {
        SecondaryReplica secondary = await SecondaryReplica.OpenAsync(
            new() { Buffer = new(1 << 20, BufferFullPolicy.Detach), KeepsCheckpoint = false },
            new(disk, new MemoryEpochStore(disk.LengthBytes), new MemoryTermStore(), lineage),
            One,
            TimeProvider.System);
        await secondary.StartAsync(One, filling: false);
        return secondary;
    }

    private static async Task ShouldBeStoppedAsync(SecondaryReplica secondary, string rule)
    {
        secondary.Tasks.Crash.ShouldNotBeNull().Message.ShouldContain(rule);
        (await secondary.OpenTarget(One).WriteAsync(0, new byte[512])).ShouldBe(BlockStatus.Shutdown);
    }
}
