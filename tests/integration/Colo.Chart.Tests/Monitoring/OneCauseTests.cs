namespace Colo.Chart.Tests.Monitoring;

/// <summary>One cause gives one alert, from its start until the volumes are protected again.</summary>
public sealed class OneCauseTests
{
    private static readonly string FreeOnB = "colo_pool_free_bytes{" + Incident.Agent("b");

    [Fact, Trait("Run", "rare")]
    public Task A_dead_node_with_50_volumes_and_its_long_resync_give_one_alert() => new Incident(volumes: 50)
        .Unprotected(2..35).NodeGone("b", 2..15).Set("up{" + Incident.Agent("b"), 2..5, 0).Resync(16..35).GivesAsync(("ColoAgentDown", 1));

    [Fact]
    public Task A_dead_node_without_failovers_gives_one_critical_alert() =>
        new Incident().Unserved(2..16).NodeGone("a", 2..15).GivesAsync(("ColoAgentDown", 1));

    [Fact, Trait("Run", "rare")]
    public Task A_dead_node_is_found_without_an_operator() => new Incident()
        .Unserved(9..).NodeGone("a", 9..).Set("colo-operator", 2.., null).GivesAsync(("ColoAgentDown", 1), ("ColoOperatorDown", 1));

    [Fact]
    public Task A_dead_secondary_does_not_hide_the_loss_of_the_primary() => new Incident()
        .Unprotected(2..).Unserved(10..).NodeGone("b", 2..).GivesAsync(("ColoAgentDown", 1), ("ColoFailoverFailed", 2));

    [Fact, Trait("Run", "rare")]
    public Task A_resync_that_stalls_after_the_repair_is_reported() => new Incident()
        .Unprotected(2..).NodeGone("b", 2..10).Set("colo_resync", 11.., 100)
        .GivesAsync(("ColoAgentDown", 1), ("ColoResyncWithoutProgress", 2));

    [Fact]
    public Task A_full_pool_and_its_delayed_resync_give_one_alert() => new Incident()
        .Unprotected(2..30).Set(FreeOnB, 2..6, 0).Set("SecondaryDisk", 2.., 1).Resync(11..30).GivesAsync(("ColoPoolNearlyFull", 1));

    [Fact]
    public Task A_full_pool_does_not_hide_unserved_volumes() =>
        new Incident().Unserved(5..).Set(FreeOnB, 2.., 0).GivesAsync(("ColoPoolNearlyFull", 1), ("ColoFailoverFailed", 2));

    [Fact, Trait("Run", "rare")]
    public Task A_pool_with_some_room_hides_nothing() =>
        new Incident().Unprotected(5..).Set(FreeOnB, 2.., 10).GivesAsync(("ColoPoolNearlyFull", 1), ("ColoVolumeStale", 2));

    [Fact]
    public Task A_dead_disk_gives_one_alert_for_its_pool_and_for_each_volume() => new Incident()
        .Unprotected(2..).Set("SecondaryDisk", 2.., 1)
        .Set("colo_pool_healthy{" + Incident.Agent("b"), 2.., 0).GivesAsync(("ColoReplicationError", 3));

    [Fact, Trait("Run", "rare")]
    public Task A_link_that_breaks_repeatedly_gives_one_alert_for_each_volume() =>
        new Incident().Set("Forward", 2.., 1, step: 1).GivesAsync(("ColoReplicationError", 2));

    [Fact]
    public Task A_restart_of_an_agent_gives_none() => new Incident().Unprotected(2..4).NodeGone("b", 2..3).GivesAsync();

    [Fact, Trait("Run", "rare")]
    public Task A_long_resync_gives_no_alert_for_the_VM() =>
        new Incident().Unprotected(2..).Resync(2..).GivesAsync(("ColoVolumeNotProtected", 2));

    [Fact]
    public Task A_missing_third_copy_gives_its_own_alert() =>
        new Incident().Set("colo_volume_spec_replicas", .., 3).GivesAsync(("ColoVolumeLacksCopy", 2));

    [Fact, Trait("Run", "rare")]
    public Task One_of_three_copies_gives_only_the_alert_that_it_cannot_fail_over() => new Incident()
        .Set("colo_volume_spec_replicas", .., 3).Set("colo_volume_copies_in_sync", 2.., 1).Unprotected(2..).Resync(2..)
        .GivesAsync(("ColoVolumeNotProtected", 2));

    [Fact]
    public Task A_disabled_node_alert_hides_nothing() =>
        new Incident { Disabled = "ColoAgentDown" }.Unserved(2..).NodeGone("a", 2..).GivesAsync(("ColoFailoverFailed", 2));

    [Fact, Trait("Run", "rare")]
    public Task Disabled_warnings_hide_nothing() => new Incident { Disabled = "ColoPoolNearlyFull,ColoVolumeStale" }
        .Unprotected(2..).Set(FreeOnB, 2.., 0).GivesAsync(("ColoVolumeNotProtected", 2));
}
