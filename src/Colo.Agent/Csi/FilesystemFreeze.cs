using Colo.Contracts;
using Colo.Linux;
using Colo.Linux.Devices;
using Grpc.Core;

namespace Colo.Agent.Csi;

/// <summary>
/// One freeze of a mounted filesystem. One program of the keeper freezes, waits and thaws, so the agent may die at any time. The note is a
/// file that exists while the filesystem may be frozen by that program. If the program dies, the agent finds the note and thaws.
/// </summary>
internal sealed class FilesystemFreeze(long id, string note, TimeProvider time)
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(10);

    private volatile FreezeReport report = new();
    private volatile bool isEnded;

    public long Id => id;

    public FreezeReport Report => report;

    public static FreezeReport Failed(string fault) =>
        new() { State = FreezeState.Failed, Fault = Printable.Of(fault, VolumeStatus.MaxTextLength) };

    public void End() => isEnded = true;

    public async Task RunAsync(VolumeTools tools, string path, LoopDevice device)
    {
        try
        {
            string held = note + ".held";
            await FileThread.RunAsync(() =>
            {
                PrivateDirectory.Create(Path.GetDirectoryName(note)!);
                File.Delete(held);
            });
            if (isEnded)
            {
                report = Failed("it was given up");
                return;
            }

            Task<string?> program = tools.HoldFrozenAsync(path, device, note, held);
            while (await Task.WhenAny(program, Task.Delay(Poll, time)) != program)
            {
                if (isEnded)
                {
                    await FileThread.RunAsync(() => File.Delete(held));
                }
                else if (report.State == FreezeState.Pending && await FileThread.RunAsync(() => File.Exists(held)))
                {
                    report = new() { State = FreezeState.Frozen };
                }
            }

            report = await program is { } fault ? Failed(fault) : new() { State = FreezeState.Held };
        }
        catch (Exception e) when (e is RpcException or IOException or UnauthorizedAccessException)
        {
            report = Failed(NodeErrors.TextOf(e));
        }
    }
}
