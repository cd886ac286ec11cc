using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// Runs calls that wait for a disk, each on a thread of its own. On the thread pool, a few such calls to a disk that hangs would stop
/// every volume of the process.
/// </summary>
public static class FileThread
{
    public static Task RunAsync(Action call) => RunAsync(() =>
    {
        call();
        return true;
    });

    /// <summary>For calls that sync a file or a directory. Starting the thread takes a fraction of that time.</summary>
    public static Task<T> RunAsync<T>(Func<T> call)
    {
        TaskCompletionSource<T> result = new(TaskCreationOptions.RunContinuationsAsynchronously);
        BackgroundThread.Start("file", () =>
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
}
