using System.Globalization;
using System.Text.Json.Serialization;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Fronts;

public readonly record struct PrimaryTerm(string Node, long Term);

/// <summary>The primary that a front wants to use, and the grant that it presents.</summary>
public sealed record FrontTarget(string Uid, string Primary, long Term, string Consumer, long Token);

/// <summary>Shows a front whether the unflushed writes that an earlier link acknowledged still exist.</summary>
/// <param name="Life">Changes when the primary's disk loses its cache, as in a power failure.</param>
/// <param name="RecoveredLife">An earlier life whose writes the primary has copied back from its secondary, or empty.</param>
/// <param name="MayMissWrites">The disk lost its cache while it was the secondary, and was promoted without a resync.</param>
public sealed record PrimaryCache(string Node, string Life, string RecoveredLife, bool MayMissWrites)
{
    private const string Complete = "complete";
    private const string Superseded = "superseded";
    private const string Incoming = "incoming";

    /// <summary>Null in the note of a pod or guest that has run since an earlier release.</summary>
    public CacheLosses? Losses { get; init; }

    /// <summary>Only for a guest: the ticket of its connection.</summary>
    public GuestTicket? Ticket { get; init; }

    /// <summary>Only for a guest: a number that rises when a pod uses the volume. Null: unknown.</summary>
    public long? PodUses { get; init; }

    /// <summary>Only for a guest: the round of the last revert, known also without the record. Null in such a note.</summary>
    public long? FillRound { get; init; }

    /// <summary>Only for a guest: a newer guest has replaced it, so it must not use the link.</summary>
    public bool IsSuperseded { get; init; }

    /// <summary>Only for the target of a migration: the disk was not handed over to it yet.</summary>
    public bool AwaitsHandover { get; init; }

    /// <summary>Only for a remote link. The primary closes it when they change.</summary>
    [JsonIgnore]
    public IoLimits? Limits { get; init; }

    /// <summary>The description of the NBD export. A front ignores the fields that follow those that it knows.</summary>
    public string Description => $"{Life}/{RecoveredLife}/{(MayMissWrites ? "incomplete" : Complete)}"
        + (Losses is { } losses ? string.Create(CultureInfo.InvariantCulture, $"/{losses.Count}/{losses.LastUnrecovered}") : "")
        + (Losses is { AcceptedDisk: var accepted } && (!accepted.IsNone || HasFurtherFields) ? $"/{accepted.Value:N}" : "")
        + (HasFurtherFields ? string.Create(CultureInfo.InvariantCulture, $"/{PodUses}/{FillRound ?? 0}") : "")
        + (HasFurtherFields && Limits is { } limits
            ? string.Create(CultureInfo.InvariantCulture, $"/{limits.OperationsPerSecond}/{limits.BytesPerSecond?.Bytes}")
            : "")
        + (Ticket is { } ticket ? $" {ticket} {(IsSuperseded ? Superseded : AwaitsHandover ? Incoming : "current")}" : "");

    private bool HasFurtherFields => Losses is not null && (FillRound is not null || Limits is not null);

    public static PrimaryCache Parse(string node, string? description) =>
        description?.Split(' ') is [.. var cache, var text, var state] && GuestTicket.Parse(text) is { } ticket
            ? ParseCache(node, string.Join(' ', cache)) with
            {
                Ticket = ticket,
                IsSuperseded = state == Superseded,
                AwaitsHandover = state == Incoming,
            }
            : ParseCache(node, description);

    private static PrimaryCache ParseCache(string node, string? description) =>
        description?.Split('/') is [var life, var recovered, var state, .. var rest]
            ? new(node, life, recovered, state != Complete)
            {
                Losses = rest is [var count, var unrecovered, .. var more]
                    ? new(Number(count), Number(unrecovered)) { AcceptedDisk = more is [var id, ..] ? Id(id) : default }
                    : null,
                PodUses = rest is [_, _, _, [_, ..] uses, _, ..] ? Number(uses) : null,
                FillRound = rest is [_, _, _, _, var round, ..] ? Number(round) : null,
                Limits = rest is [_, _, _, _, _, var operations, var bytes, ..]
                    ? new() { OperationsPerSecond = (int?)Rate(operations), BytesPerSecond = Rate(bytes) is { } rate ? new(rate) : null }
                    : null,
            }
            : throw Invalid();

    /// <summary>The lives reveal only a loss in the latest step. But they also work without Losses, or with a lost lineage.</summary>
    public bool HasWritesOf(PrimaryCache former) =>
        !HasGivenUpWritesSince(former) && (Node == former.Node ? former.Life == Life || HasRecovered(former) : !MayMissWrites);

    public bool WasOverwrittenSince(PrimaryCache former) => PodUses > former.PodUses || FillRound > former.FillRound;

    /// <summary>Unlike the lives, this holds across any number of steps.</summary>
    public bool HasGivenUpWritesSince(PrimaryCache former) => Losses is { } now && former.Losses is { } before && !now.HasWritesOf(before);

    /// <summary>True if a user has accepted a disk since the former link, so that even flushed writes may be lost.</summary>
    public bool WasAcceptedSince(PrimaryCache former) =>
        Losses is { AcceptedDisk: { IsNone: false } id } && id != former.Losses?.AcceptedDisk;

    /// <summary>A failing disk may be reopened several times before a recopy ends. That recopy covers all those lives.</summary>
    private bool HasRecovered(PrimaryCache former) =>
        former.Life == RecoveredLife || (RecoveredLife.Length > 0 && Losses?.Count - former.Losses?.Count > 1);

    private static long? Rate(string text) => text.Length == 0 ? null : Number(text) is > 0 and var rate ? rate : throw Invalid();

    private static GenerationId Id(string text) => Guid.TryParseExact(text, "N", out Guid id) ? new(id) : throw Invalid();

    private static long Number(string text) =>
        long.TryParse(text, CultureInfo.InvariantCulture, out long number) ? number : throw Invalid();

    private static IOException Invalid() => new("its export has an invalid description");
}

/// <summary>One connection of a front to a primary. It never reconnects.</summary>
public abstract class PrimaryLink(PrimaryCache cache, long lengthBytes) : IAsyncDisposable
{
    private readonly TaskCompletionSource<string> ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public PrimaryCache Cache { get; } = cache;

    public long LengthBytes => lengthBytes;

    /// <summary>Returns the volume's limits. A link in the primary's process sees each change.</summary>
    public Func<IoLimits?> Limits { get; init; } = () => cache.Limits;

    public virtual DeviceCapabilities Capabilities => new();

    /// <summary>Completes with the reason.</summary>
    public Task<string> Ended => ended.Task;

    /// <summary>Becomes true before a request fails because the link has ended. So any other error is the primary's answer.</summary>
    public bool HasEnded => ended.Task.IsCompleted;

    /// <summary>The buffer is free when the request completes. If the link has ended, the primary may still execute it.</summary>
    public abstract ValueTask<BlockStatus> SendAsync(in FrontRequest request);

    /// <summary>Takes the result of each request. False if it is not the primary's answer, so that the request is repeated.</summary>
    public virtual bool Finish(in FrontRequest request, BlockStatus status, long startTimestamp) =>
        status == BlockStatus.Ok || (status != BlockStatus.Shutdown && !HasEnded);

    /// <summary>For a guest: the primary cuts the links of other groups, and waits for their requests. False if it did not.</summary>
    public virtual Task<bool> FenceAsync(GuestFence fence) => Task.FromResult(false);

    /// <summary>Returns for how long the primary's machine has been silent, or null if the link cannot know. Call it regularly.</summary>
    public virtual TimeSpan? ProbeSilence() => null;

    /// <summary>Fails the pending requests without waiting for the primary.</summary>
    public void End(string reason)
    {
        if (ended.TrySetResult(reason))
        {
            Abort();
        }
    }

    public virtual ValueTask DisposeAsync()
    {
        End("the front closed the connection");
        return ValueTask.CompletedTask;
    }

    protected abstract void Abort();
}
