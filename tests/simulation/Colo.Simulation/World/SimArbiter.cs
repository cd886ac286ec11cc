using Colo.Contracts;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>The one record, and what faults do to whoever keeps it: an outage, answers that are lost, slowness.</summary>
internal sealed class SimArbiter(Dice dice, RecordRules rules, Trace trace)
{
    public const string Node = "arbiter";

    private readonly List<VolumeRecord> former = [];

    /// <summary>As the product wrote it last, whatever became of it since.</summary>
    public VolumeRecord? Record { get; private set; }

    /// <summary>What is there to read: gone, or an old copy, after a fault.</summary>
    public VolumeRecord? Stored { get; private set; }

    public bool IsDown { get; set; }

    public double LosesAnswers { get; set; }

    public TimeSpan Slowness { get; set; }

    /// <summary>Returns the extra delay of an update, given its sender, the expected record and the next one.</summary>
    public Func<string, VolumeRecord, VolumeRecord, TimeSpan>? DelayOfUpdate { get; set; }

    public TimeSpan WorkingTime() => TimeSpan.FromMicroseconds(200 + dice.Below(3000)) + Slowness;

    public bool LosesThisAnswer() => dice.Chance(LosesAnswers);

    /// <summary>Someone replaced the status of the object and left the record out.</summary>
    public void Lose() => Stored = null;

    /// <summary>Someone restored the object from a backup.</summary>
    public void Restore(Dice which) => Stored = which.Pick(former);

    public RecordChange Create(VolumeRecord first)
    {
        if (Stored is not null)
        {
            return new(false, Stored);
        }

        Set(first with { Revision = Math.Max(1, first.Revision) }, "created");
        return new(true, Stored);
    }

    public RecordChange Replace(VolumeRecord expected, VolumeRecord next, string by)
    {
        if (Stored is null || Stored != expected)
        {
            return new(false, Stored);
        }

        Set(next with { Revision = Math.Max(Stored.Revision + 1, next.Revision) }, by);
        return new(true, Stored);
    }

    private void Set(VolumeRecord next, string by)
    {
        trace.Say($"record {next.Revision}: term {next.Term} primary {next.Primary} secondary {next.Secondary} {next.SecondaryState} by {by}");
        rules.Changed(Record, Stored, next);
        former.Add(next);
        (Record, Stored) = (next, next);
    }
}

/// <summary>The way of one process to the record. No answer, for whatever reason, is an IOException after a while.</summary>
internal sealed class SimRecordStore(SimProcess process, string node, SimNetwork network, SimArbiter arbiter) : IVolumeRecordStore
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(2);

    public string Location => "the simulated arbiter";

    /// <summary>Told of each change that is asked for.</summary>
    public Action<VolumeRecord, VolumeRecord>? Asking { get; init; }

    public Task<VolumeRecord?> ReadAsync(CancellationToken token) => AskAsync(() => arbiter.Stored, TimeSpan.Zero, token);

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => AskAsync(() => arbiter.Create(first), TimeSpan.Zero, token);

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        Asking?.Invoke(expected, next);
        TimeSpan delay = process.IsDead ? TimeSpan.Zero : arbiter.DelayOfUpdate?.Invoke(node, expected, next) ?? TimeSpan.Zero;
        return AskAsync(() => arbiter.Replace(expected, next, process.Name), delay, token);
    }

    public Task DeleteAsync(CancellationToken token) => throw new NotSupportedException();

    private async Task<T> AskAsync<T>(Func<T> question, TimeSpan delay, CancellationToken token)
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

                T said = question();
                if (!network.IsCut(SimArbiter.Node, node) && !arbiter.LosesThisAnswer())
                {
                    engine.After(network.Delay(SimArbiter.Node, node), () => process.Do(() => answer.TrySetResult(said)));
                }
            });
        }

        engine.After(Patience, () => process.Do(() =>
        {
            if (answer.TrySetException(new IOException("the arbiter does not answer")))
            {
                process.UninformedUntil = engine.Elapsed;
            }
        }));
        return await answer.Task.WaitAsync(token);
    }
}
