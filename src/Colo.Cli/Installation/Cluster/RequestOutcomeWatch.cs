using System.Diagnostics;
using System.Text.Json.Nodes;
using System.Threading.Channels;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

internal enum RequestProgress
{
    Pending,

    Taken,

    Answered,

    Replaced,
}

internal sealed class RequestOutcomeWatch(VolumeClient client, VolumeRequest request, ListedVolume before, TextWriter progress)
{
    /// <summary>The operator writes the annotation and the status in two steps.</summary>
    private static readonly TimeSpan BetweenTwoWrites = TimeSpan.FromSeconds(10);

    /// <summary>For users who may get the volume, but not list or watch it.</summary>
    private static readonly TimeSpan PollWithoutWatch = TimeSpan.FromSeconds(2);

    private readonly string what = $"{request.Verb} of {before.Namespace}/{before.Name}";
    private long? takenAt;
    private VolumePhase printedPhase = before.Status.Phase;

    /// <param name="patched">The volume just after the request was written.</param>
    /// <returns>Null: the annotation was removed without a result.</returns>
    /// <exception cref="CommandException">The volume was deleted, or another request replaced this one.</exception>
    public async Task<RequestStatus?> WaitForResultAsync(ListedVolume patched, CancellationToken token)
    {
        Informer<JsonObject> informer = client.Follow(before.Namespace, before.Name);
        Channel<ListedVolume?> states = Channel.CreateUnbounded<ListedVolume?>();
        informer.Changed += change => states.Writer.TryWrite(change.New is null ? null : new ListedVolume(change.New));
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task following = informer.RunAsync(end.Token);
        try
        {
            while (true)
            {
                (bool seen, ListedVolume? volume) = await NextAsync(states.Reader, informer, token);
                if (seen && volume?.IsAtLeastAsNewAs(patched) != false && Evaluate(volume) is { } outcome)
                {
                    return outcome;
                }

                if (takenAt is { } since && Stopwatch.GetElapsedTime(since) > BetweenTwoWrites)
                {
                    return null;
                }
            }
        }
        finally
        {
            await end.CancelAsync();
            await following.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task<(bool Seen, ListedVolume? Volume)> NextAsync(
        ChannelReader<ListedVolume?> states, Informer<JsonObject> informer, CancellationToken token)
    {
        using CancellationTokenSource timeout = CancellationTokenSource.CreateLinkedTokenSource(token);
        timeout.CancelAfter(PollWithoutWatch);
        try
        {
            return (true, await states.ReadAsync(timeout.Token));
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return informer.Synced.IsCompletedSuccessfully ? (false, null) : await ReadAsync(token);
        }
    }

    private async Task<(bool Seen, ListedVolume? Volume)> ReadAsync(CancellationToken token)
    {
        try
        {
            return (true, await client.FindAsync(before.Namespace, before.Name, token));
        }
        catch (CommandException)
        {
            // The server may recover before the timeout.
            return (false, null);
        }
    }

    internal static RequestProgress ProgressOf(VolumeRequest request, RequestStatus? lastBefore, ListedVolume volume)
    {
        if (volume.Annotation(request.Key) is { } value)
        {
            return value == request.Value ? RequestProgress.Pending : RequestProgress.Replaced;
        }

        RequestStatus? last = volume.Status.LastRequest;
        bool ofThis = last is not null && last.Verb == request.Verb && last != lastBefore;
        return !ofThis
            ? RequestProgress.Taken
            : last!.Outcome == RequestOutcome.Accepted ? RequestProgress.Pending : RequestProgress.Answered;
    }

    private RequestStatus? Evaluate(ListedVolume? seen)
    {
        if (seen is null || seen.Uid != before.Uid)
        {
            throw new CommandException(ExitCode.Failed, $"{what}: the volume was deleted meanwhile");
        }

        PrintPhase(seen);
        RequestProgress now = ProgressOf(request, before.Status.LastRequest, seen);
        takenAt = now == RequestProgress.Taken ? takenAt ?? Stopwatch.GetTimestamp() : null;
        return now switch
        {
            RequestProgress.Answered => seen.Status.LastRequest,
            RequestProgress.Replaced =>
                throw new CommandException(ExitCode.Failed, $"{what}: another {request.Verb} was requested meanwhile. See status"),
            _ => null,
        };
    }

    private void PrintPhase(ListedVolume seen)
    {
        if (printedPhase != seen.Status.Phase)
        {
            printedPhase = seen.Status.Phase;
            progress.WriteLine(Printable.Of($"{seen.Name}: {seen.Status.Phase}: {seen.Status.Message}"));
        }
    }
}
