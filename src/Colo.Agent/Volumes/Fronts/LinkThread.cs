using Colo.Blocks;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// Starts those requests of a local link that call a disk. Even a buffered write can block in the kernel for as long as the disk hangs.
/// On the caller's thread, the front could then never repeat it elsewhere. The caller's number of requests bounds the queue.
/// </summary>
internal sealed class LinkThread : IBatchSink
{
    /// <summary>A batch ends after this many bytes, so that the secondary can work while the next requests start.</summary>
    private const int MaxBatchBytes = 64 << 10;

    private readonly Lock gate = new();
    private readonly WakeSignal work = new();
    private readonly Queue<(Action Start, int Bytes)> waiting = new();
    private bool isStopped;

    public LinkThread() => BackgroundThread.Start("local link", Run);

    /// <param name="start">Must not throw.</param>
    public void Add(Action start, int bytes)
    {
        lock (gate)
        {
            waiting.Enqueue((start, bytes));
        }

        IoBatch.Defer(this);
    }

    /// <summary>Call this after the last request has ended.</summary>
    public void Stop()
    {
        lock (gate)
        {
            isStopped = true;
        }

        work.Wake();
    }

    void IBatchSink.FlushBatch() => work.Wake();

    private void Run()
    {
        while (WaitForRequests() is > 0 and int count)
        {
            if (count == 1)
            {
                // Without a batch, the secondary gets the request before the local write begins.
                Take().Start();
                continue;
            }

            using IoBatch.Scope batch = IoBatch.Begin();
            for (int bytes = 0; count > 0 && bytes < MaxBatchBytes; count--)
            {
                (Action start, int size) = Take();
                bytes += size;
                start();
            }
        }
    }

    private int WaitForRequests()
    {
        lock (gate)
        {
            while (waiting.Count == 0 && !isStopped)
            {
                work.Wait(gate);
            }

            return waiting.Count;
        }
    }

    private (Action Start, int Bytes) Take()
    {
        lock (gate)
        {
            return waiting.Dequeue();
        }
    }
}
