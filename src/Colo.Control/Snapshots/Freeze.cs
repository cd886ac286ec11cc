using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>One freeze on one node. The node thaws by itself, so a caller may die at any time.</summary>
/// <param name="order">Sends the freeze's ID, and whether it ends.</param>
/// <param name="server">Names the program that answers, such as "its keeper on node-a".</param>
internal sealed class Freeze(Func<long, bool, CallOptions, Task<FreezeReport?>> order, string server, TimeProvider time)
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(20);

    private readonly long id = Random.Shared.NextInt64(1, ReportCheck.MaxNumber);

    /// <summary>For the freeze, and again for the thaw.</summary>
    public TimeSpan AnswerTimeout { get; init; } = TimeSpan.FromSeconds(45);

    /// <summary>Runs the cut while all are frozen. With the policy Required, the caller must discard a cut that has a fault.</summary>
    /// <returns>Null if all were frozen throughout, or else the reason.</returns>
    public static async Task<string?> CutAsync(IReadOnlyList<Freeze> all, FreezePolicy policy, Func<Task> cut, CancellationToken token)
    {
        string?[] faults = await Task.WhenAll(all.Select(freeze => freeze.BeginAsync(token)));
        try
        {
            await (faults.All(fault => fault is null) || policy != FreezePolicy.Required ? cut() : Task.CompletedTask);
        }
        finally
        {
            faults = await Task.WhenAll(
                all.Zip(faults, async (freeze, fault) => fault ?? await freeze.AwaitAsync(FreezeState.Held, token)));
        }

        return faults.FirstOrDefault(fault => fault is not null);
    }

    /// <summary>A node that has answered too late would otherwise stay frozen until its own limit.</summary>
    private async Task<string?> BeginAsync(CancellationToken token)
    {
        string? fault = await AwaitAsync(FreezeState.Frozen, token);
        await (fault is null ? Task.CompletedTask : SendAsync(ends: true, token)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return fault;
    }

    private Task<FreezeReport?> SendAsync(bool ends, CancellationToken token) =>
        order(id, ends, new(deadline: DateTime.UtcNow + CallTimeout, cancellationToken: token));

    /// <returns>Null if the freeze has reached that state, or else the reason.</returns>
    private async Task<string?> AwaitAsync(FreezeState wanted, CancellationToken token)
    {
        try
        {
            for (long start = time.GetTimestamp(); time.GetElapsedTime(start) < AnswerTimeout; await Task.Delay(Poll, time, token))
            {
                switch (await SendAsync(ends: wanted == FreezeState.Held, token))
                {
                    case { State: FreezeState.Failed } failed:
                        return ReportCheck.Cut(failed.Fault);
                    case { } freeze when freeze.State == wanted:
                        return null;
                }
            }

            return $"the freeze takes longer than {AnswerTimeout.TotalSeconds} s";
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException && !token.IsCancellationRequested)
        {
            return $"{server} does not answer";
        }
    }
}
