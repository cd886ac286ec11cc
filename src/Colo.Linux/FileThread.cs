using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// Runs calls that wait for a disk, each on a thread of its own. On the thread pool, a few such calls to a disk that hangs would stop
/// every volume of the process.
/// </summary>
public static class FileThread
{
    /// <summary>Calls come in series, and starting a thread takes more CPU time than most of them.</summary>
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(1);

    private static readonly object Gate = new();

    /// <summary>Never has more calls than there are idle threads, so no call waits for another.</summary>
    private static readonly Queue<Action> HandedOver = new();
    private static int idleThreads;

    public static Task RunAsync(Action call) => RunAsync(() =>
    {
        call();
        return true;
    });

    /// <summary>For calls that sync a file or a directory.</summary>
    public static Task<T> RunAsync<T>(Func<T> call)
    {
        TaskCompletionSource<T> result = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(() =>
        {
            try
            {
                result.SetResult(call());
            }
            catch (Exception e)
            {
                result.SetException(e);
            }
        });
        return result.Task;
    }

    private static void Start(Action first)
    {
        lock (Gate)
        {
            if (HandedOver.Count < idleThreads)
            {
                HandedOver.Enqueue(first);
                Monitor.Pulse(Gate);
                return;
            }
        }

        BackgroundThread.Start("file", () =>
        {
            for (Action? call = first; call is not null; call = WaitForCall())
            {
                call();
            }
        });
    }

    private static Action? WaitForCall()
    {
        lock (Gate)
        {
            idleThreads++;
            Monitor.Wait(Gate, IdleTime);
            idleThreads--;
            return HandedOver.TryDequeue(out Action? call) ? call : null;
        }
    }
}
