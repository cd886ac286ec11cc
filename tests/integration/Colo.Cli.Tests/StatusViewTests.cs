using Colo.Cli.Installation.Local;
using Colo.Cli.Volumes;
using Colo.Contracts;
using Spectre.Console;

namespace Colo.Cli.Tests;

public sealed class StatusViewTests
{
    private static readonly DateTimeOffset Now = new(2024, 5, 1, 12, 0, 0, TimeSpan.Zero);

    [Fact]
    public void Every_section_shows_what_the_status_says()
    {
        string text = Render(Report(Status() with
        {
            Resync =
                new ResyncStatus { Percent = 42, BytesRemaining = new ByteQuantity(120 << 20), EstimatedFinish = Now.AddSeconds(65) },
            Fill = new() { Step = FillStep.Copying, Percent = 12, Done = new ByteQuantity(300 << 20) },
            Errors = [new VolumeError { Node = "node-a", Number = 2, Name = "ForwardFailed", Message = "connection reset" }],
            FailoverHold = FailoverHold.Of("BetterCopy", TimeSpan.FromSeconds(30)),
            Consumers = [new("node-c", 7, ConsumerAccess.Exclusive)],
            WaitingConsumers = [new() { Node = "node-d", Message = "the volume is in use" }],
        }));

        text.ShouldContain("12.0 %  Copying, 300 MiB done");
        text.ShouldContain("42.0 %  120 MiB left, 1m5s to go");
        text.ShouldContain("node-c:  Exclusive, token 7, over the network");
        text.ShouldContain("node-d:  the volume is in use");
        text.ShouldContain("2 ForwardFailed: connection reset");
        text.ShouldContain("50.0 %  1.0 GiB of 2.0 GiB (Memory)");
        text.ShouldContain("nbd+unix:///e?socket=/run/d.sock");
        text.ShouldContain("5s ago");
        text.ShouldContain("BetterCopy, for at most 30s");
    }

    [Fact]
    public void Damage_is_an_error_and_its_ranges_are_listed()
    {
        ChecksumStatus checksums = new()
        {
            CoveredPercent = 40, DamagedBytes = 4096, Damaged = [new() { OffsetBytes = 8192, LengthBytes = 4096 }], RepairedBlocks = 2,
        };
        string text = Render(Report(Status() with
        {
            Replicas = [new() { Node = "node-a", Checksums = checksums }],
            Conditions = [new() { Type = ConditionType.DataDamaged, Status = "True", Reason = "NoGoodCopy", Message = "reads fail" }],
        }));

        text.ShouldContain("node-a:  40 % covered, repaired blocks: 2, 4.0 KiB damaged");
        text.ShouldContain("4096 bytes at offset 8192");
        text.ShouldContain("DataDamaged:  reads fail");
    }

    [Fact]
    public void Online_and_in_sync_are_shown_apart()
    {
        string row = Render(Report(Status())).Split('\n')
            .Single(l => l.Contains("node-b", StringComparison.Ordinal) && l.Contains("Secondary", StringComparison.Ordinal));

        row.ShouldContain("yes");
        row.ShouldContain("Stale");
    }

    [Fact]
    public void A_message_with_markup_in_it_is_shown_as_it_is()
    {
        Render(Report(Status() with { Message = "[red]not[/] markup [[" })).ShouldContain("[red]not[/] markup [[");
    }

    [Fact]
    public void Without_a_primary_it_says_that_there_is_no_endpoint()
    {
        Render(Report(Status() with { Endpoint = null })).ShouldContain("no primary serves");
    }

    [Fact]
    public void Only_an_address_exceeds_80_columns_and_it_is_not_broken()
    {
        string uri = "nbd+unix:///e?socket=/" + new string('d', 90);
        string message = string.Join(' ', Enumerable.Repeat("word", 40));

        string text = Render(Report(Status() with { Message = message, Endpoint = new VolumeEndpoint { Uri = uri } }));

        text.Split('\n').Where(l => l.Length > 80).ShouldHaveSingleItem().TrimStart().ShouldBe(uri);
    }

    private static string Render(VolumeReport report)
    {
        using StringWriter writer = new();
        IAnsiConsole console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = AnsiSupport.No });
        console.Profile.Width = 80;
        StatusView.Render(console, report, Now);
        return writer.ToString();
    }

    private static VolumeReport Report(ReplicatedVolumeStatus status) => new(
        new ReplicatedVolume
        {
            Metadata = new ObjectMetadata { Name = "disk", Uid = "u" },
            Spec = new() { Size = ByteQuantity.FromGibibytes(1), Checkpoint = new() { Interval = Duration.FromSeconds(30) } },
            Status = status,
        },
        [new(Now.AddSeconds(-3), "Protected", "in sync")]);

    private static ReplicatedVolumeStatus Status() => new()
    {
        Phase = VolumePhase.Degraded,
        Term = 2,
        CurrentPrimary = "node-a",
        TargetPrimary = "node-a",
        CurrentSecondary = "node-b",
        SecondaryState = SecondaryState.Stale,
        Replicas =
        [
            new ReplicaStatus
            {
                Node = "node-a",
                Role = Role.Primary,
                State = "Degraded",
                Online = true,
                InSync = true,
                Term = 2,
                LastSeen = Now,
            },
            new ReplicaStatus { Node = "node-b", Role = Role.Secondary, State = "Running", Online = true, Term = 2, LastSeen = Now },
        ],
        Endpoint = new VolumeEndpoint { Unix = "/run/d.sock", Uri = "nbd+unix:///e?socket=/run/d.sock" },
        Checkpoint = new CheckpointStatus { Sequence = 3, LastTime = Now.AddSeconds(-5) },
        Buffer = new BufferStatus { Used = ByteQuantity.FromGibibytes(1), Limit = ByteQuantity.FromGibibytes(2) },
    };
}
