using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Stacks;

/// <summary>A volume of `coloctl local` whose agents replicate as in a cluster: over TCP, with mutual TLS.</summary>
internal sealed class ColoTlsStack(string name, ColoLocal local, IReadOnlyDictionary<string, string> addresses) : INbdStack, IProtectedStack
{
    public string Name => name;

    public ColoLocal Local => local;

    public NbdTarget Target { get; } = new(local.GuestSocket, local.GuestExport);

    public IReadOnlyList<int> ServerPids =>
        [local.AgentPid(local.Primary), .. local.Record.Secondaries.Select(copy => local.AgentPid(copy.Node))];

    public required long LengthBytes { get; init; }

    public static async Task<ColoTlsStack> LaunchAsync(StackPlace place, string name, string spec = "")
    {
        Dictionary<string, string> addresses =
            ((string[])["node-a", "node-b", "node-c"])
                .ToDictionary(n => n, _ => $"127.0.0.1:{LoopbackPort.FindFree()}", StringComparer.Ordinal);
        MutualTls tls = await MutualTls.CreateAsync(place);

        // coloctl connects its agents by unix sockets. This script replaces those in their arguments.
        string agent = place.File("agent.sh");
        await File.WriteAllLinesAsync(agent,
        [
            "#!/bin/bash",
            .. addresses.Select(node => $$"""set -- "${@/unix:*\/{{node.Key}}\/replication.sock/{{node.Value}}}" """),
            $"exec {Shell.Quote(AgentCommandLine.Program)} \"$@\" {string.Join(' ', tls.AgentArguments.Select(Shell.Quote))}",
        ]);
        File.SetUnixFileMode(agent, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        ColoLocal local = await ColoLocal.UpAsync(place.Directory, place.LengthBytes, spec, agent);
        try
        {
            await MutualTls.CheckRequiredAsync(addresses[local.Secondary]);
            return new(name, local, addresses) { LengthBytes = place.LengthBytes };
        }
        catch
        {
            await local.DisposeAsync();
            throw;
        }
    }

    public async Task<bool> IsInSyncAsync(string primary)
    {
        using AgentConnection agent = new("unix:" + Path.Combine(local.RunDirectory, primary, "grpc.sock"));
        return (await agent.Client.StatusAsync(new StatusRequest())).Volumes
            is [{ SecondaryState: SecondaryState.InSync, Connected: true, Resync: null }];
    }

    public async Task CheckProtectedAsync() =>
        (await IsInSyncAsync(local.Primary) && local.Record.Secondaries.All(copy => copy.State == SecondaryState.InSync))
            .ShouldBeTrue("the volume lost a secondary");

    /// <summary>The bytes that the open connections to the node's replication port have brought in.</summary>
    public async Task<long> ReceivedBytesAsync(string node)
    {
        const string Key = "bytes_received:";
        return (await Tool.RunAsync("ss", "--tcp", "--info", "--numeric", "src", addresses[node])).EnsureSuccess().Split()
            .Where(word => word.StartsWith(Key, StringComparison.Ordinal))
            .Sum(word => long.Parse(word.AsSpan(Key.Length), CultureInfo.InvariantCulture));
    }

    public ValueTask DisposeAsync() => local.DisposeAsync();
}
