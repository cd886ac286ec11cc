using System.Diagnostics;
using System.Net.Sockets;
using Colo.Blocks;
using Colo.Linux.Devices;

namespace Colo.Keeper;

/// <summary>Holds duplicates of an agent's descriptors, so that the kernel does not end its devices when it dies.</summary>
/// <remarks>
/// There is one message: a name with descriptors. When an agent connects, the keeper sends what it holds, then a message without a name.
/// From then on the agent sends: the descriptors replace those that the keeper has under this name. An empty list removes them. The end
/// of the connection means that all threads of the agent have left the kernel. Only then may the next one have the descriptors, so agents
/// are served one after another. An agent that is about to stop sends a message without a name. The keeper repeats it, and so promises to
/// wait for the next agent. If the node shuts down, it promises nothing and exits, so the agent serves the ending pods a little longer.
/// </remarks>
internal sealed class DescriptorKeeper(string path, KubeletWatch? kubelet) : IDisposable
{
    /// <summary>A node has at most some hundred volumes. Each takes three descriptors.</summary>
    private const int MaxNames = 4096;

    /// <summary>Usually one agent waits for its predecessor to exit, or a few after quick restarts.</summary>
    private const int Backlog = 16;

    /// <summary>An agent restarts within seconds. After an uninstall, none comes.</summary>
    private static readonly TimeSpan NextAgentTimeout = TimeSpan.FromMinutes(1);

    /// <summary>systemd may stop the containers a moment before the kubelet. The agent serves while it waits for the promise.</summary>
    private static readonly TimeSpan ShutdownSpread = TimeSpan.FromSeconds(3);

    private readonly Lock gate = new();
    private readonly Socket listener = Listener.Open(path, Backlog);
    private readonly Dictionary<string, NamedDescriptors> held = new(StringComparer.Ordinal);
    private bool hasStayingAgent;

    /// <summary>Never returns.</summary>
    public void Run()
    {
        while (true)
        {
            if (held.Count > 0 && kubelet?.WaitForAgent(listener) == false)
            {
                ReleaseAll();
            }

            using DescriptorSocket agent = new(listener.Accept());
            if (TrySendAll(agent))
            {
                SetStayingAgent(true);
                ReceiveAll(agent);
                SetStayingAgent(false);
            }
        }
    }

    /// <summary>Ends the process as soon as that loses no device.</summary>
    /// <param name="toolsPath">Socket of the pod's tools. No other keeper can start until they have ended, so this one stays.</param>
    public void ExitWhenSafe(string? toolsPath)
    {
        if (kubelet is not null)
        {
            BackgroundThread.Start("shutdown", () => ExitWithKubelet(kubelet));
        }

        while (!string.IsNullOrEmpty(toolsPath) && Listener.IsServed(toolsPath))
        {
            Thread.Sleep(Termination.CheckInterval);
        }

        long start = Stopwatch.GetTimestamp();
        Termination.ExitWhen(
            gate, () => hasStayingAgent || held.Count == 0 || Stopwatch.GetElapsedTime(start) > NextAgentTimeout, "the next agent");
    }

    public void Dispose() => listener.Dispose();

    /// <summary>No agent will come. Pods and tools that wait for one cannot be killed, and would delay the shutdown.</summary>
    private static void ExitWithKubelet(KubeletWatch kubelet)
    {
        // A kubelet that stops much later is only restarting.
        if (kubelet.StopsWithin(4 * ShutdownSpread))
        {
            Console.Error.WriteLine("exits at once, because the kubelet has stopped");
            Environment.Exit(0);
        }
    }

    private void SetStayingAgent(bool isPresent)
    {
        lock (gate)
        {
            hasStayingAgent = isPresent;
        }
    }

    private void ReleaseAll()
    {
        foreach (NamedDescriptors descriptors in held.Values)
        {
            Console.Error.WriteLine($"releases {descriptors.Name}, because no agent runs and the kubelet hangs. Its users get I/O errors");
            descriptors.Dispose();
        }

        held.Clear();
    }

    private bool TrySendAll(DescriptorSocket agent)
    {
        try
        {
            foreach (NamedDescriptors descriptors in held.Values.Append(NamedDescriptors.End))
            {
                agent.Send(descriptors);
            }

            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>Must not return before the agent has exited, because the next agent then gets the descriptors.</summary>
    private void ReceiveAll(DescriptorSocket agent)
    {
        while (true)
        {
            try
            {
                if (agent.Receive() is not { } received)
                {
                    return;
                }

                if (received.IsEnd)
                {
                    received.Dispose();
                    Promise(agent);
                    continue;
                }

                lock (gate)
                {
                    Replace(received);
                }
            }
            catch (IOException e)
            {
                Console.Error.WriteLine($"cannot receive the descriptors of a device: {e.Message}");
            }
        }
    }

    private void Promise(DescriptorSocket agent)
    {
        SetStayingAgent(false);
        if (kubelet?.StopsWithin(ShutdownSpread) != true)
        {
            agent.Send(NamedDescriptors.End);
        }
    }

    private void Replace(NamedDescriptors received)
    {
        if (held.Remove(received.Name, out NamedDescriptors? former))
        {
            former.Dispose();
        }

        if (held.Count == MaxNames)
        {
            Console.Error.WriteLine($"cannot hold '{received.Name}': the limit of {MaxNames} devices is reached");
            received.Dispose();
        }
        else if (received.Descriptors.Count > 0)
        {
            held.Add(received.Name, received);
            Console.Error.WriteLine($"holds {received.Name}");
        }
    }
}
