using Colo.Contracts;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>Stores the volume record. It can be down, slow, or lose its replies.</summary>
internal sealed class SimArbiter(Dice dice, RecordRules rules, Trace trace)
{
    public const string Node = "arbiter";

    private readonly List<VolumeRecord> former = [];

    /// <summary>The finalizers at the last moment at which each record was stored.</summary>
    private readonly Dictionary<VolumeRecord, string[]> formerFinalizers = [];

    /// <summary>The record in which a person has swapped the roles, until the product corrects that.</summary>
    private VolumeRecord? swapped;
    private bool isSwapTrusted;

    /// <summary>The nodes that have a finalizer on the volume.</summary>
    public string[] Finalizers { get; set; } = [];

    /// <summary>The record that the product wrote last.</summary>
    public VolumeRecord? Record { get; private set; }

    /// <summary>The record that a read returns. After a fault it may be missing or outdated.</summary>
    public VolumeRecord? Stored { get; private set; }

    /// <summary>A person has changed <see cref="Record"/> from InSync to Stale. A primary that reads that has nothing to record.</summary>
    public bool IsEditedToStale { get => field && Stored?.SecondaryState == SecondaryState.Stale; private set; }

    /// <summary>The record with swapped roles, if a control plane has read it that never saw the real ones.</summary>
    public VolumeRecord? TrustedSwap => isSwapTrusted ? swapped : null;

    public bool IsDown { get; set; }

    public double LosesAnswers { get; set; }

    public TimeSpan Slowness { get; set; }

    /// <summary>Returns the extra delay of an update, given its sender, the expected record and the next one.</summary>
    public Func<string, VolumeRecord, VolumeRecord, TimeSpan>? DelayOfUpdate { get; set; }

    public TimeSpan WorkingTime() => TimeSpan.FromMicroseconds(200 + dice.Below(3000)) + Slowness;

    public bool LosesThisAnswer() => dice.Chance(LosesAnswers);

    /// <summary>Simulates a status update that omits the record.</summary>
    public void Lose() => Stored = null;

    /// <summary>Simulates a restore from a backup.</summary>
    public void Restore(Dice which) => Restore(which.Pick(former));

    /// <summary>An even revision restores the whole object, as a backup of etcd does. An odd one restores only the status.</summary>
    public void Restore(VolumeRecord old)
    {
        Stored = old;
        Finalizers = old.Revision % 2 == 0 ? formerFinalizers.GetValueOrDefault(old, Finalizers) : Finalizers;
    }

    public void Edit(Dice which)
    {
        bool isInSync = Stored!.SecondaryState == SecondaryState.InSync;
        Stored = which.Chance(0.5)
            ? Stored with { Primary = Stored.Secondary, Secondary = Stored.Primary }
            : Stored with { SecondaryState = isInSync ? SecondaryState.Stale : SecondaryState.InSync };
        (swapped, isSwapTrusted) = (Stored.Primary == Record!.Primary ? null : Stored, false);
        IsEditedToStale |= isInSync && Stored.SecondaryState == SecondaryState.Stale;
    }

    /// <summary>The checks continue with the edited roles.</summary>
    public void AdoptSwap() => (Record, swapped) = (swapped, null);

    /// <param name="isUninformed">The reader is a control plane that has never seen <see cref="Record"/>.</param>
    public VolumeRecord? Read(bool isUninformed)
    {
        isSwapTrusted |= isUninformed && Stored == swapped;
        return Stored;
    }

    public RecordChange Create(VolumeRecord first, bool isUninformed)
    {
        if (Stored is not null)
        {
            return new(false, Stored);
        }

        Set(first with { Revision = Math.Max(1, first.Revision) }, "created", isUninformed);
        return new(true, Stored);
    }

    public RecordChange Replace(VolumeRecord expected, VolumeRecord next, string by, bool isUninformed)
    {
        if (Stored is null || Stored != expected)
        {
            return new(false, Stored);
        }

        Set(next with { Revision = Math.Max(Stored.Revision + 1, next.Revision) }, by, isUninformed);
        return new(true, Stored);
    }

    /// <param name="next">The new record.</param>
    /// <param name="by">The writer.</param>
    /// <param name="isUninformed">The writer is a control plane that has never seen <see cref="Record"/>.</param>
    private void Set(VolumeRecord next, string by, bool isUninformed)
    {
        string secondaries = string.Join(", ", next.Secondaries.Select(copy => $"{copy.Node} {copy.State}"));
        trace.Log($"record {next.Revision}: term {next.Term} primary {next.Primary} secondary {secondaries} by {by}");
        bool trustsSwap = isUninformed && swapped is not null;
        if (trustsSwap && (next.Term, next.Primary) == (swapped!.Term, swapped.Primary))
        {
            // The writer only keeps the person's edit. The checks continue with the real roles.
            Stored = swapped = next;
            return;
        }

        rules.Changed(Record, Stored, next, trustsSwap, isUninformed);
        former.Add(next);
        if (Stored is not null)
        {
            formerFinalizers[Stored] = Finalizers;
        }

        (Record, Stored, IsEditedToStale, swapped) = (next, next, false, null);
    }
}

/// <summary>A process's connection to the arbiter. A request without a reply times out with an IOException.</summary>
internal sealed class SimRecordStore(SimProcess process, string node, SimNetwork network, SimArbiter arbiter) : IVolumeRecordStore
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The last record that this process has received, apart from edited and restored ones.</summary>
    private VolumeRecord? known;

    public bool IsOfOperator { get; init; }

    public string Location => "the simulated arbiter";

    /// <summary>Called before each update is sent.</summary>
    public Action<VolumeRecord, VolumeRecord>? BeforeUpdate { get; init; }

    private bool IsUninformed => IsOfOperator && known != arbiter.Record;

    public Task<VolumeRecord?> ReadAsync(CancellationToken token) => AskAsync(() => arbiter.Read(IsUninformed), TimeSpan.Zero, token);

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) =>
        AskAsync(() => arbiter.Create(first, IsUninformed), TimeSpan.Zero, token);

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        BeforeUpdate?.Invoke(expected, next);
        TimeSpan delay = process.IsDead ? TimeSpan.Zero : arbiter.DelayOfUpdate?.Invoke(node, expected, next) ?? TimeSpan.Zero;
        return AskAsync(() => arbiter.Replace(expected, next, process.Name, IsUninformed), delay, token);
    }

    public Task DeleteAsync(CancellationToken token) => throw new NotSupportedException();

    private async Task<T> AskAsync<T>(Func<T> request, TimeSpan delay, CancellationToken token)
    {
        TaskCompletionSource<T> answer = new();
        Engine.Engine engine = process.Engine;
        if (!network.IsCut(node, SimArbiter.Node) && !process.IsDead)
        {
            engine.After(network.Delay(node, SimArbiter.Node) + arbiter.WorkingTime() + delay, () =>
            {
                if (arbiter.IsDown)
                {
                    return;
                }

                T said = request();
                VolumeRecord? genuine = arbiter.Stored == arbiter.Record ? arbiter.Stored : null;
                if (!network.IsCut(SimArbiter.Node, node) && !arbiter.LosesThisAnswer())
                {
                    engine.After(network.Delay(SimArbiter.Node, node), () => process.Do(() =>
                    {
                        known = answer.Task.IsCompleted ? known : genuine ?? known;
                        answer.TrySetResult(said);
                    }));
                }
            });
        }

        engine.After(RequestTimeout, () => process.Do(() =>
        {
            if (answer.TrySetException(new IOException("the arbiter does not answer")))
            {
                process.UninformedUntil = engine.Elapsed;
            }
        }));
        return await answer.Task.WaitAsync(token);
    }
}
