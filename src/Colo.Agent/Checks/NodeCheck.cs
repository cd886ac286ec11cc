using System.Net.Sockets;
using System.Security.Cryptography;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Agent.Checks;

/// <summary>
/// Checks a node for `kubectl colo doctor`, which starts it as a second process in the agent's container. So the user's right to exec
/// protects it, and it works without the operator and without a valid certificate.
/// </summary>
internal static class NodeCheck
{
    /// <summary>Allows two retransmissions of the SYN.</summary>
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(4);

    private static readonly Finding WithoutCsi = Finding.Ok("not needed without the CSI driver");

    /// <param name="pid">The running agent, whose options apply.</param>
    /// <param name="peers">NODE=ADDRESS for each replication port to try.</param>
    public static async Task<int> RunAsync(string pid, string[] peers)
    {
        AgentOptions options;
        try
        {
            string[] words = (await File.ReadAllTextAsync($"/proc/{pid}/cmdline")).Split('\0')[..^1];
            options = AgentOptions.Command().Read([.. words.SkipWhile(word => !word.StartsWith('-'))]);
        }
        catch (Exception e) when (e is OptionsException or IOException or UnauthorizedAccessException)
        {
            await Console.Error.WriteLineAsync($"The options of the running agent cannot be used: {e.Message}");
            return 1;
        }

        Finding[] ports = await Task.WhenAll(peers.Select(PortAsync));
        Finding[] modules = options.Csi.IsEnabled ? [Module("fuse", "/dev/fuse"), Module("loop", "/dev/loop-control")] : [WithoutCsi];
        Finding[] findings =
        [
            .. modules.Select(f => f with { Check = AgentChecks.Modules }),
            .. ports.Select(f => f with { Check = AgentChecks.Ports }),
            .. Certificates(options).Select(f => f with { Check = AgentChecks.Certificates }),
            KubeletDirectory(options.Csi) with { Check = AgentChecks.KubeletDirectory },
        ];
        await Console.Out.WriteLineAsync(VolumeDocument.ToJson(findings.Distinct()));
        return 0;
    }

    /// <summary>Opens the device, because its module may be built in or load on demand.</summary>
    private static Finding Module(string module, string device)
    {
        try
        {
            File.OpenHandle(device, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite).Dispose();
            return Finding.Ok(module);
        }
        catch (UnauthorizedAccessException)
        {
            return Finding.Problem($"The agent may not open {device}.", "Keep the agent privileged in agent.securityContext.");
        }
        catch (IOException e)
        {
            return Finding.Problem(
                $"Pods cannot use claims without {device}. {e.Message}",
                "Load the module on the node, and add it to /etc/modules-load.d.",
                $"modprobe {module}");
        }
    }

    private static async Task<Finding> PortAsync(string peer)
    {
        string[] parts = peer.Split('=', 2);
        if (!Uri.TryCreate($"tcp://{parts[^1]}", UriKind.Absolute, out Uri? address) || address.Port <= 0)
        {
            return Finding.Problem($"{parts[0]} advertises '{parts[^1]}'.", "Set its --replication-advertise to HOST:PORT.");
        }

        using CancellationTokenSource limit = new(ConnectTimeout);
        try
        {
            using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(address.IdnHost, address.Port, limit.Token);
            return Finding.Ok("the agents reach each other");
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            return Finding.Problem(
                $"The agent cannot reach {parts[0]} at {parts[^1]}: {(e is SocketException ? e.Message : "no answer")}.",
                $"Allow TCP port {address.Port} between the nodes, in their firewalls and security groups.");
        }
    }

    private static Finding[] Certificates(AgentOptions options)
    {
        AgentTlsOptions tls = options.Tls;
        if (!tls.IsEnabled)
        {
            return [Finding.Warning("TLS is off, so any client that reaches the agent controls its disks.", "Set tls.mode=managed.")];
        }

        string remedy = tls.RequestsCertificate
            ? "Check the node's clock, and that the operator runs. The agent's log says why it gets no new certificate."
            : "Check the node's clock. Replace the certificate in the agents' Secret, or in tls.agentHostPath.";
        try
        {
            CertificateSet set =
                CertificateSet.Parse(File.ReadAllText(tls.CertificatePath), File.ReadAllText(tls.KeyPath), File.ReadAllText(tls.CaPath));
            string? fault = set.Distrust(set.Leaf)
                ?? CertificateNames.Refusal(set.Leaf, tls.AgentNames, options.NodeName, tls.NodeNamesRequired);
            DateTime now = TimeProvider.System.GetUtcNow().UtcDateTime;
            return
            [
                fault is null
                    ? AgentChecks.Expiry("The agent's certificate", set.NotAfter, now)
                    : Finding.Problem($"Peers reject the agent's certificate: {fault}.", remedy),
                AgentChecks.Expiry("The CA's certificate", set.Authorities.Max(ca => ca.NotAfter.ToUniversalTime()), now),
            ];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            return [Finding.Problem($"The agent's certificate cannot be read: {e.Message}", remedy)];
        }
    }

    /// <summary>Only the node's CSINode shows whether the kubelet uses this directory. The caller checks that.</summary>
    private static Finding KubeletDirectory(CsiOptions csi) => !csi.IsEnabled ? WithoutCsi
        : Array.Find([csi.Socket, csi.RegistrationSocket], path => !File.Exists(path)) is { } missing
            ? Finding.Problem($"The socket {missing} is missing.", "Delete the agent's pod. The new one creates the socket.")
            : Finding.Ok(csi.KubeletDirectory);
}
