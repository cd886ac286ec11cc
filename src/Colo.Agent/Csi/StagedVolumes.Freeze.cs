using Colo.Contracts;

namespace Colo.Agent.Csi;

/// <summary>Freezes a volume's filesystem for a snapshot. It does not hold the volume, so that pods start and stop meanwhile.</summary>
internal sealed partial class StagedVolumes
{
    /// <summary>The keeper's programs see only this part of the run directory.</summary>
    private string FreezeDirectory => Path.Combine(Path.GetDirectoryName(options.ToolsSocket)!, "freezes");

    public FreezeReport Freeze(string uid, long id, bool ends)
    {
        StagedVolume? volume = volumes.Values.FirstOrDefault(staged => staged.State.Front.Uid == uid);
        if (volume?.State is not { IsComplete: true, IsDetaching: false, Filesystem.Length: > 0 } state)
        {
            return FilesystemFreeze.Failed("it has no mounted filesystem");
        }

        lock (volume.Freezing)
        {
            if (volume.Freeze?.Id != id)
            {
                if (ends || !resumed.Task.IsCompleted || devices.Find(state.Device) is not { } device)
                {
                    return FilesystemFreeze.Failed("its agent has restarted, or another freeze has begun");
                }

                // An operator runs one freeze of a volume at a time, so the former one has been given up.
                volume.Freeze?.End();
                FilesystemFreeze next = volume.Freeze = new(id, NoteOf(state), time);
                volume.FreezePrograms = RunAfterAsync(volume.FreezePrograms);

                async Task RunAfterAsync(Task former)
                {
                    await former;
                    await next.RunAsync(FreezeToolsOf(state), state.StagingPath, device);
                }
            }

            if (ends)
            {
                volume.Freeze.End();
            }

            return volume.Freeze.Report;
        }
    }

    /// <summary>Ends the freezes whose program has died. The keeper refuses that while the program runs.</summary>
    private void ThawAbandoned()
    {
        string[] notes = Directory.Exists(FreezeDirectory) ? Directory.GetFiles(FreezeDirectory) : [];
        foreach (StagedVolume volume in volumes.Values.Where(_ => notes.Length > 0))
        {
            StageState state = volume.State;
            lock (volume.Freezing)
            {
                if (notes.Contains(NoteOf(state)) && volume.FreezePrograms.IsCompleted && devices.Find(state.Device) is { } device)
                {
                    volume.FreezePrograms = CleanUpAsync(
                        $"the freeze of {state.Front.Name}",
                        () => FreezeToolsOf(state).EndFreezeAsync(state.StagingPath, device, NoteOf(state)));
                }
            }
        }
    }

    private string NoteOf(StageState state) => Path.Combine(FreezeDirectory, state.Front.Uid);

    private VolumeTools FreezeToolsOf(StageState state) => ToolsOf($"{state.Front.Name}/freeze");
}
