using System.Runtime.InteropServices;

namespace Colo.Simulation.Engine;

/// <summary>A POSIX semaphore. SemaphoreSlim spins and yields before it sleeps, which is slow on a busy machine.</summary>
internal sealed partial class Turn
{
    private const int SemaphoreBytes = 32;

    private readonly byte[] semaphore = GC.AllocateArray<byte>(SemaphoreBytes, pinned: true);

    public Turn() => _ = Init(semaphore, shared: 0, value: 0);

    public void Release() => _ = Post(semaphore);

    public void Wait()
    {
        while (Wait(semaphore) != 0)
        {
            // A signal has interrupted the wait.
        }
    }

    [LibraryImport("libc", EntryPoint = "sem_init")]
    private static partial int Init(Span<byte> semaphore, int shared, uint value);

    [LibraryImport("libc", EntryPoint = "sem_post")]
    private static partial int Post(Span<byte> semaphore);

    [LibraryImport("libc", EntryPoint = "sem_wait")]
    private static partial int Wait(Span<byte> semaphore);
}
