using System.Diagnostics;
using Colo.Linux;
using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

/// <summary>Stores each change of the <see cref="KeeperState"/>, and notifies the callers that wait for one.</summary>
internal sealed class StoredState(string file, ILogger log)
{
    private readonly Lock guard = new();

    /// <summary>Starts with the time, so that a restarted keeper repeats no version.</summary>
    private long version = DateTimeOffset.UtcNow.Ticks / TimeSpan.TicksPerMicrosecond;
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public KeeperState Own { get; private set; } =
        Paths.Exists(file) ? VolumeDocument.FromJson<KeeperState>(File.ReadAllText(file)) : new();

    public long EnteredAt { get; private set; } = Stopwatch.GetTimestamp();

    /// <returns>The task completes when the version changes.</returns>
    public (KeeperState Own, long Version, Task Changed) Observe()
    {
        lock (guard)
        {
            return (Own, version, changed.Task);
        }
    }

    public void Enter(VmState state, string message = "", Func<KeeperState, KeeperState>? change = null)
    {
        // QEMU chooses the texts of its errors, and a report must fit into one message.
        message = Printable.Of(message, VolumeStatus.MaxTextLength);
        lock (guard)
        {
            KeeperState next = (change?.Invoke(Own) ?? Own) with { State = state, Message = message };
            if (next == Own)
            {
                return;
            }

            Store(next);
            changed.SetResult();
            changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
            (version, EnteredAt) = (version + 1, Stopwatch.GetTimestamp());
        }

        log.Entered(state, message);
    }

    /// <summary>False if the order is outdated, or if a restarted keeper would not know that.</summary>
    public bool TryRaiseRevision(long revision)
    {
        using Lock.Scope held = guard.EnterScope();
        try
        {
            if (revision > Own.Revision)
            {
                Store(Own with { Revision = revision });
            }

            return revision == Own.Revision;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>The file needs no sync, because QEMU does not survive the machine either.</summary>
    private void Store(KeeperState next)
    {
        PrivateFile.Replace(file, VolumeDocument.ToJson(next));
        Own = next;
    }
}
