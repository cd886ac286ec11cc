using System.Diagnostics;
using Colo.Contracts;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Waits for the operator's answer to a request, and prints each change of the volume's phase.</summary>
internal static class RequestOutcomeWatch
{
    /// <summary>The operator writes the annotation and the status in two steps.</summary>
    private static readonly TimeSpan BetweenTwoWrites = TimeSpan.FromSeconds(10);

    /// <summary>For users who may get the volume, but not list or watch it.</summary>
    private static readonly TimeSpan PollWithoutWatch = TimeSpan.FromSeconds(2);

    /// <param name="patched">The volume just after the request was written.</param>
    /// <returns>Null: the annotation was removed without a result.</returns>
    /// <exception cref="CommandException">The volume was deleted, or another request replaced this one.</exception>
    public static async Task<RequestStatus?> WaitAsync(
        VolumeClient client, VolumeRequest request, ListedVolume before, ListedVolume patched, TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        await using FollowedVolumes followed = new(client.Cluster, before.Namespace, before.Name);
        try
        {
            return await FollowAsync(request, before, NextAsync);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new TimeoutException();
        }

        // A cache of the server may lag, so only a direct read shows that the volume is gone.
        async Task<ListedVolume?> NextAsync()
        {
            while (true)
            {
                await followed.WaitAsync(PollWithoutWatch, limit.Token);
                try
                {
                    return followed.Current is [var seen] && seen.IsAtLeastAsNewAs(patched)
                        ? seen
                        : await client.FindAsync(before.Namespace, before.Name, limit.Token);
                }
                catch (CommandException)
                {
                    // The server may recover before the timeout.
                }
            }
        }
    }

    private static async Task<RequestStatus?> FollowAsync(VolumeRequest request, ListedVolume before, Func<Task<ListedVolume?>> next)
    {
        string what = $"{request.Verb} of {before.Namespace}/{before.Name}";
        VolumePhase printed = before.Status.Phase;
        for (long pendingAt = Stopwatch.GetTimestamp(); ;)
        {
            if (await next() is not { } seen || seen.Uid != before.Uid)
            {
                throw new CommandException(ExitCode.Failed, $"{what}: the volume was deleted meanwhile");
            }

            if (printed != seen.Status.Phase)
            {
                await Console.Error.WriteLineAsync(Printable.Of($"{seen.Name}: {printed = seen.Status.Phase}: {seen.Status.Message}"));
            }

            RequestStatus? last = seen.Status.LastRequest;
            RequestStatus? answer = last?.Verb == request.Verb && last != before.Status.LastRequest ? last : null;
            string? annotation = seen.Annotation(request.Key);
            if (annotation is not null && annotation != request.Value)
            {
                throw new CommandException(ExitCode.Failed, $"{what}: another {request.Verb} was requested meanwhile. See status");
            }

            if (annotation is not null || answer is { Outcome: RequestOutcome.Accepted })
            {
                pendingAt = Stopwatch.GetTimestamp();
            }
            else if (answer is not null || Stopwatch.GetElapsedTime(pendingAt) > BetweenTwoWrites)
            {
                return answer;
            }
        }
    }
}
