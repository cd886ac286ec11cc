using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Linux;
using Colo.Linux.Devices;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>A script plays the guest agent.</summary>
public sealed class FreezeLeaseTests
{
    private const string Refusal = """ "error": {"class": "GenericError", "desc": "fsfreeze hook has failed"} """;

    [Theory]
    [InlineData(2, 2, true, FreezeState.Held, "")]
    [InlineData(2, 0, true, FreezeState.Failed, "the guest has thawed its filesystems early")]
    [InlineData(0, 0, true, FreezeState.Failed, "its guest agent has found no filesystem to freeze")]
    [InlineData(2, 2, false, FreezeState.Failed, "the snapshot took longer than 10 s")]
    public async Task A_lease_thaws_the_guest_and_counts_only_if_it_has_held(
        int frozen, int thawed, bool isEnded, FreezeState state, string fault)
    {
        (FreezeReport report, string[] commands) = await RunAsync($"\"return\": {frozen}", $"\"return\": {thawed}", isEnded);

        commands.ShouldBe(["guest-fsfreeze-freeze", "guest-fsfreeze-thaw"]);
        (report.State, report.Fault).ShouldBe((state, fault));
    }

    [Fact]
    public async Task A_refused_freeze_reports_the_reason_of_the_guest()
    {
        (FreezeReport report, _) = await RunAsync(Refusal, "\"return\": 0", isEnded: true);

        report.State.ShouldBe(FreezeState.Failed);
        report.Fault.ShouldContain("fsfreeze hook has failed");
    }

    private static async Task<(FreezeReport Report, string[] Commands)> RunAsync(string toFreeze, string toThaw, bool isEnded)
    {
        using TempDirectory qemu = new(onTmpfs: true);
        using Socket port = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        port.Bind(new UnixDomainSocketEndPoint(qemu.File(GuestAgent.SocketName)));
        port.Listen();
        ConcurrentQueue<string> commands = [];
        Task guest = AnswerAsync();
        FreezeLease lease = new(1);
        using (GuestAgent agent = new(qemu.Path, TranslateHere))
        {
            Task running = lease.RunAsync(agent, TestContext.Current.CancellationToken);
            await Eventually.TrueAsync(() => lease.Report.State == FreezeState.Frozen || lease.IsOver, "the guest has answered");
            if (isEnded)
            {
                lease.End();
            }

            await running;
        }

        await guest;
        return (lease.Report, [.. commands]);

        static Task TranslateHere(Socket answers, Socket toGuest, CancellationToken token)
        {
            _ = AgentTranslator.RunAsync(Take(answers), Take(toGuest));
            return Task.CompletedTask;
        }

        static Socket Take(Socket socket)
        {
            (Socket sender, Socket receiver) = SocketPair.Create();
            using DescriptorSocket from = new(sender), to = new(receiver);
            DescriptorSocket.Send(sender, [0], [socket.SafeHandle], "test");
            return ReaderProgram.Adopt(to.Receive()!.Descriptors[0]);
        }

        async Task AnswerAsync()
        {
            await using NetworkStream stream = new(await port.AcceptAsync(), ownsSocket: true);
            using StreamReader reader = new(stream);
            await using StreamWriter writer = new(stream) { AutoFlush = true };
            while (await reader.ReadLineAsync() is { } line)
            {
                JsonNode request = JsonNode.Parse(line[line.IndexOf('{', StringComparison.Ordinal)..])!;
                commands.Enqueue($"{request["execute"]}");
                await writer.WriteLineAsync($$"""{"id": {{request["id"]}}, {{(commands.Count == 1 ? toFreeze : toThaw)}}}""");
            }
        }
    }
}
