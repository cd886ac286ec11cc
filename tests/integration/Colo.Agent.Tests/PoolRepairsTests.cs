using Colo.Agent.Pools;
using Colo.Testing;

namespace Colo.Agent.Tests;

public sealed class PoolRepairsTests : IDisposable
{
    private readonly TempDirectory pool = new();

    public PoolRepairsTests() => Directory.CreateDirectory(pool.File("a"));

    public void Dispose() => pool.Dispose();

    [Fact]
    public void Each_repair_counts_once_although_replicas_are_closed_recreated_and_deleted()
    {
        Count(0).ShouldBe(0);
        File.Exists(pool.File(PoolRepairs.FileName)).ShouldBeFalse();
        Count(3).ShouldBe(3);
        Count(null).ShouldBe(3);
        Count(3).ShouldBe(3);
        Count(0).ShouldBe(3);
        Count(1).ShouldBe(4);
        Directory.Delete(pool.File("a"));
        Count(null).ShouldBe(4);
    }

    [Fact]
    public void A_damaged_file_is_replaced_with_the_counts_of_the_replicas()
    {
        File.WriteAllText(pool.File(PoolRepairs.FileName), "damaged");

        Count(2).ShouldBe(2);
        Count(null).ShouldBe(2);
    }

    /// <param name="ofReplica">Null: it is not open.</param>
    private long Count(long? ofReplica) => PoolRepairs.Count(pool.Path, ofReplica is { } count ? [new("a", count)] : []);
}
