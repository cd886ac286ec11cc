using System.Net;
using System.Net.Sockets;
using Colo.Testing;

namespace Colo.Fuse.Tests;

/// <summary>The keeper has devices and no agent. A listener plays the kubelet's health port.</summary>
public sealed class HungKubeletTests : IAsyncLifetime
{
    private const int TimeoutSeconds = 2;

    /// <summary>The keeper probes twice per timeout.</summary>
    private const int ProbesInThreeTimeouts = 6;

    private readonly TempDirectory directory = new();
    private readonly TcpListener kubelet = new(IPAddress.Loopback, 0);
    private ServedDisk disk = null!;

    public async ValueTask InitializeAsync()
    {
        kubelet.Start();
        disk = await ServedDisk.StartAsync(directory.Path, 1 << 20);
        await disk.KillKeeperAsync();
        await disk.StartKeeperAsync($"{((IPEndPoint)kubelet.LocalEndpoint).Port}", $"{TimeoutSeconds}");
        await disk.KeeperSaysAsync("holds disk");
    }

    public async ValueTask DisposeAsync()
    {
        await disk.DisposeAsync();
        kubelet.Dispose();
        directory.Dispose();
    }

    [Fact]
    public async Task Waiting_requests_fail_if_the_kubelet_keeps_its_port_and_does_not_answer()
    {
        await disk.KillServerAsync();
        Task<ToolResult> write = WriteAsync();

        await disk.KeeperSaysAsync("the kubelet hangs");

        (await write).Error.ShouldContain("Input/output error");
    }

    [Fact]
    public async Task Requests_keep_waiting_while_the_kubelet_answers()
    {
        int probes = 0;
        using CancellationTokenSource stop = new();
        Task answering = AnswerAsync();
        await disk.KillServerAsync();
        Task<ToolResult> write = WriteAsync();
        await Eventually.TrueAsync(() => Volatile.Read(ref probes) >= ProbesInThreeTimeouts, "the keeper keeps probing");

        await disk.StartNextServerAsync();

        (await write).EnsureSuccess();
        await stop.CancelAsync();
        await answering.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

        async Task AnswerAsync()
        {
            while (true)
            {
                using Socket probe = await kubelet.AcceptSocketAsync(stop.Token);
                probe.Send("HTTP/1.0 200 OK\r\n\r\n"u8, SocketFlags.None, out _);
                Interlocked.Increment(ref probes);
            }
        }
    }

    [Fact]
    public async Task Waiting_requests_fail_if_the_kubelet_stops_after_the_keeper_was_told_to()
    {
        await disk.KillServerAsync();
        Task<ToolResult> write = WriteAsync();
        await disk.SignalKeeperAsync("TERM");
        await disk.KeeperSaysAsync("waits for the next agent");

        kubelet.Stop();

        await disk.KeeperSaysAsync("the kubelet has stopped");
        (await write).Error.ShouldContain("Input/output error");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_stopped_keeper_waits_for_an_agent_if_the_kubelet_runs_or_has_another_port(bool isPortOpen)
    {
        string port = $"{((IPEndPoint)kubelet.LocalEndpoint).Port}";
        await disk.KillKeeperAsync();
        await disk.StartKeeperAsync(isPortOpen ? port : $"{LoopbackPort.FindFree()}", "360");
        await disk.KeeperSaysAsync("holds disk");
        await disk.KillServerAsync();

        await disk.SignalKeeperAsync("TERM");

        await disk.KeeperSaysAsync("waits for the next agent");
        await disk.StartNextServerAsync();
        (await WriteAsync()).EnsureSuccess();
    }

    private Task<ToolResult> WriteAsync() => Tool.RunAsync("dd", "if=/dev/zero", $"of={disk.Device}", "bs=4k", "count=1", "oflag=direct");
}
