using System.Net.Sockets;
using Colo.Blocks;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;

namespace Colo.Fuse;

/// <summary>
/// The connection to colo-keeper. Receives the descriptors of the previous agent and stores new ones. Sends all descriptors again if the
/// keeper restarts.
/// </summary>
/// <remarks>The connection must stay open, because the keeper treats its end as the death of this process.</remarks>
internal sealed class KeeperClient
{
    private static readonly TimeSpan ReconnectInterval = TimeSpan.FromSeconds(1);

    /// <summary>A keeper first watches its kubelet for 3 s. It promises nothing if the kubelet stops meanwhile.</summary>
    private static readonly TimeSpan PromiseTimeout = TimeSpan.FromSeconds(5);

    private readonly string path;
    private readonly ILogger log;
    private readonly Lock gate = new();
    private readonly Dictionary<string, NamedDescriptors> held = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource tookOver = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource promised = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private DescriptorSocket? keeper;
    private bool hadKeeper;

    private KeeperClient(string path, ILogger log) => (this.path, this.log) = (path, log);

    /// <summary>Waits until the former agent has exited. If no keeper listens, keeps connecting in the background.</summary>
    public static async Task<KeeperClient> ConnectAsync(string path, ILogger log)
    {
        KeeperClient client = new(path, log);
        BackgroundThread.Start("keeper", client.Run);
        await client.tookOver.Task;
        return client;
    }

    public string[] Names()
    {
        lock (gate)
        {
            return [.. held.Keys];
        }
    }

    public NamedDescriptors? Find(string name)
    {
        lock (gate)
        {
            return held.GetValueOrDefault(name);
        }
    }

    /// <summary>Takes ownership of the descriptors. If a keeper is connected, they outlive this process.</summary>
    public void Hold(NamedDescriptors descriptors)
    {
        lock (gate)
        {
            held.Add(descriptors.Name, descriptors);
            TrySend(descriptors);
        }
    }

    public void Release(string name)
    {
        lock (gate)
        {
            if (held.Remove(name, out NamedDescriptors? descriptors))
            {
                descriptors.Dispose();
                TrySend(new(name, []));
            }
        }
    }

    /// <summary>Waits until a keeper has all descriptors and will stay for the next process, or for a limited time.</summary>
    public async Task HandOverAsync()
    {
        DescriptorSocket? asked = null;
        Task limit = Task.Delay(DeviceDirectory.HandOverTimeout);
        while (!promised.Task.IsCompleted && !limit.IsCompleted)
        {
            lock (gate)
            {
                if (held.Count == 0 || !hadKeeper || (keeper is not null && keeper == asked))
                {
                    return;
                }

                asked = keeper;
                TrySend(NamedDescriptors.End);
            }

            await Task.WhenAny(promised.Task, limit, Task.Delay(PromiseTimeout));
        }
    }

    private void Run()
    {
        bool isMissing = false;
        while (true)
        {
            try
            {
                using DescriptorSocket connection = DescriptorSocket.Connect(path);
                isMissing = false;
                Use(connection);
            }
            catch (Exception e) when (e is SocketException or IOException)
            {
                if (!isMissing)
                {
                    log.NoKeeper(path, e.Message);
                }

                isMissing = true;
            }

            tookOver.TrySetResult();
            Thread.Sleep(ReconnectInterval);
        }
    }

    private void Use(DescriptorSocket connection)
    {
        List<NamedDescriptors> former = [];
        while (connection.Receive() is { IsEnd: false } descriptors)
        {
            former.Add(descriptors);
        }

        lock (gate)
        {
            // Only the first keeper can have something that this process does not hold itself.
            former.ForEach(f =>
            {
                if (tookOver.Task.IsCompleted || !held.TryAdd(f.Name, f))
                {
                    f.Dispose();
                }
            });
            (keeper, hadKeeper) = (connection, true);
            foreach (NamedDescriptors descriptors in held.Values)
            {
                TrySend(descriptors);
            }
        }

        log.Kept(path, former.Count);
        tookOver.TrySetResult();

        while (connection.Receive() is { } promise)
        {
            promise.Dispose();
            promised.TrySetResult();
        }

        lock (gate)
        {
            keeper = null;
        }

        throw new IOException("the keeper has ended");
    }

    private void TrySend(NamedDescriptors descriptors)
    {
        try
        {
            keeper?.Send(descriptors);
        }
        catch (IOException)
        {
            // The keeper has exited. The next one receives all descriptors.
        }
    }
}
