using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>
/// A guest writes while each of three nodes dies and returns: the further peer, the partner, and the primary. The phases write to
/// different extents, so each resync needs the marks of its own phase.
/// </summary>
public sealed class ThreeCopiesWorkload(RecordedRun run, TracedAgents agents, int seed)
{
    private const int Changes = 16;
    private const int Parts = 6;

    /// <summary>A phase writes only to this much of its part, because the recording holds every byte of each resync.</summary>
    private const int WrittenSectors = (768 << 10) / CrashImage.SectorBytes;

    private readonly RecordedLoad writers = new(run, seed);
    private readonly ControlSteps control = new(run, agents.ClientOf);
    private int phase;

    public async Task RunAsync()
    {
        run.Records.Add(new(DurabilityHistory.Now, await control.CreateAsync()));
        run.Started = DurabilityHistory.Now;
        foreach (string secondary in new[] { "c", "b" })
        {
            await UnderLoadAsync(() => agents.RestartAsync(secondary, "KILL"));
            await UnderLoadAsync(() => Eventually.TrueAsync(() => !control.Record.IsInSync(secondary), $"{secondary} is Stale"));
            await UnderLoadAsync(() => control.AttachAsync(secondary));
        }

        await UnderLoadAsync(() => agents.KillAsync("a"));
        (string successor, string survivor) = seed % 2 == 0 ? ("b", "c") : ("c", "b");
        Contracts.VolumeRecord next = control.TakeOver(successor);
        run.Records.Add(new(DurabilityHistory.Now, next));
        await control.PromoteAsync();
        await UnderLoadAsync(() => control.AttachAsync(survivor));
        await agents.StartAgainAsync("a");
        await UnderLoadAsync(() => control.AttachAsync("a"));
        await UnderLoadAsync(() => Task.CompletedTask);
        run.Ended = DurabilityHistory.Now;
    }

    /// <summary>The guest writes before, during and after the step, unless the step ends its connection.</summary>
    private async Task UnderLoadAsync(Func<Task> step)
    {
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(agents.GuestUri(control.Record.Primary, RecordedRun.Uid));
        long part = run.History.Sectors / Parts;
        Task writing = writers.WriteAsync(guest, phase, Changes * 3, phase++ % Parts * part, WrittenSectors);
        await writers.WhenUnderWayAsync(Changes / 4);
        await step();
        await writing;
    }
}
