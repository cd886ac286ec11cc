using System.Net;
using System.Net.Sockets;
using Colo.Operator.Tests.Kit;
using Colo.Testing;

namespace Colo.Operator.Tests;

/// <summary>The kubelet restarts an operator whose probe fails. Unauthenticated clients must not be able to cause that.</summary>
public sealed class ProbeTests
{
    private const int Connections = 256;

    [Theory]
    [InlineData(4)]
    [InlineData(100)]
    public async Task Silent_connections_from_several_addresses_keep_out_no_probe(int addresses)
    {
        using TempDirectory directory = new();
        string kubeconfig = directory.File("kubeconfig");
        await File.WriteAllTextAsync(kubeconfig, $$"""
            apiVersion: v1
            kind: Config
            clusters:
            - name: c
              cluster: {server: "http://127.0.0.1:{{LoopbackPort.FindFree()}}"}
            contexts:
            - name: c
              context: {cluster: c, user: u}
            users:
            - name: u
              user: {token: none}
            current-context: c
            """);
        await using OperatorProcess op = OperatorProcess.Start(["--kubeconfig", kubeconfig, "--namespace", "colo-system"]);
        await Eventually.TrueAsync(() => AnswersAsync(op), "the operator listens");

        List<Socket> silent = [];
        for (int i = 0; i < Connections; i++)
        {
            Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            silent.Add(socket);
            socket.Bind(new IPEndPoint(new IPAddress([127, 0, 1, (byte)(1 + (i % addresses))]), 0));
            await socket.ConnectAsync(IPAddress.Loopback, op.Port);
        }

        (await op.GetAsync("/healthz")).ShouldBe("Healthy");
        silent.ForEach(s => s.Dispose());
    }

    private static async Task<bool> AnswersAsync(OperatorProcess op)
    {
        try
        {
            return await op.GetAsync("/healthz") == "Healthy";
        }
        catch (HttpRequestException) when (!op.HasExited)
        {
            return false;
        }
    }
}
