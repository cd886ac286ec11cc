using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>One freeze of a guest's filesystems. The keeper thaws the guest by itself, so a caller may die at any time.</summary>
public sealed class GuestFreeze(IAgents agents, string vmUid, VmInstance instance, VmMachine machine, TimeProvider time)
{
    /// <summary>The keeper gives the guest agent 30 s, and may first have to end another command of 10 s.</summary>
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(45);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(20);

    private readonly long id = Random.Shared.NextInt64(1, ReportCheck.MaxNumber);

    /// <returns>Null if the guest is frozen, or else the reason.</returns>
    public Task<string?> BeginAsync(CancellationToken token) => AwaitAsync(FreezeState.Frozen, token);

    /// <returns>Null if the guest was frozen until now, or else the reason.</returns>
    public Task<string?> EndAsync(CancellationToken token) => AwaitAsync(FreezeState.Held, token);

    private async Task<string?> AwaitAsync(FreezeState wanted, CancellationToken token)
    {
        VmOrder order = new()
        {
            VmUid = vmUid,
            Token = instance.Token,
            Disks = { machine.Disks.Select(disk => disk.Uid) },
            FreezeId = id,
            EndsFreeze = wanted == FreezeState.Held,
        };
        try
        {
            for (long start = time.GetTimestamp(); time.GetElapsedTime(start) < AnswerTimeout; await Task.Delay(Poll, time, token))
            {
                VmReport report = await agents.Client(instance.Node)
                    .SyncVmAsync(order, deadline: DateTime.UtcNow + CallTimeout, cancellationToken: token);
                switch (report.Freeze)
                {
                    case null:
                        return "its keeper is not upgraded yet";
                    case { State: FreezeState.Failed } failed:
                        return ReportCheck.Cut(failed.Fault);
                    case var freeze when freeze.State == wanted:
                        return null;
                }
            }

            return "its guest agent does not answer";
        }
        catch (RpcException) when (!token.IsCancellationRequested)
        {
            return $"its keeper on {instance.Node} does not answer";
        }
    }
}
