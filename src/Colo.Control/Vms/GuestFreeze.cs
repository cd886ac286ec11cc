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

    /// <summary>Runs the cut while the guest is frozen. With the policy Required, the caller must discard a cut that has a fault.</summary>
    /// <param name="vm">Returns the VM's present state.</param>
    /// <returns>The guest's state, and why it was not frozen although it should have been.</returns>
    public static async Task<(SnapshotConsistency State, string? Fault)> CutAsync(
        IAgents agents, Func<ProtectedVirtualMachine> vm, FreezePolicy policy, Func<Task> cut, TimeProvider time, CancellationToken token)
    {
        ProtectedVirtualMachine before = vm();
        VmRecord record = before.Status?.Record ?? new();
        if ((record.Primary ?? record.Secondary) is not { } instance || policy == FreezePolicy.Never)
        {
            await cut();
            return IsStopped(before) && vm() is var after && IsStopped(after) && after.Metadata.Generation == before.Metadata.Generation
                ? (SnapshotConsistency.Stopped, null)
                : (SnapshotConsistency.CrashConsistent, policy == FreezePolicy.Never ? null : "it does not run, but is not stopped");
        }

        GuestFreeze freeze = new(agents, before.Metadata.Uid!, instance, record.Machine!, time);
        string? fault = await freeze.BeginAsync(token);
        try
        {
            await (fault is null || policy != FreezePolicy.Required ? cut() : Task.CompletedTask);
        }
        finally
        {
            fault ??= await freeze.EndAsync(token);
        }

        return (fault is null ? SnapshotConsistency.Frozen : SnapshotConsistency.CrashConsistent, fault);

        static bool IsStopped(ProtectedVirtualMachine seen) => !seen.Spec.Running && seen.Status?.Phase == VmPhase.Stopped;
    }

    /// <returns>Null if the guest is frozen, or else the reason.</returns>
    private Task<string?> BeginAsync(CancellationToken token) => AwaitAsync(FreezeState.Frozen, token);

    /// <returns>Null if the guest was frozen until now, or else the reason.</returns>
    private Task<string?> EndAsync(CancellationToken token) => AwaitAsync(FreezeState.Held, token);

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
