using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Linux;
using Colo.Linux.Devices;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>
/// Plays a qemu-guest-agent before version 4.0, as QEMU's protocol reference describes it. It rejects a request with an ID, and answers the
/// byte 0xff with an error. Its port still holds answers to an earlier client.
/// </summary>
internal sealed class OldGuestAgent : IAsyncDisposable
{
    private const string Leftovers = "{\"return\": \"frozen\"}\n{\"return\": 7}\n{\"return\": [{\"na";

    private readonly TempDirectory qemu = new(onTmpfs: true);
    private readonly Socket port = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
    private readonly Task serving;

    /// <param name="answer">Gets a command and its arguments. Returns the members of the reply, or null for no reply.</param>
    public OldGuestAgent(Func<string, JsonNode?, string?> answer)
    {
        port.Bind(new UnixDomainSocketEndPoint(qemu.File(QemuCommand.AgentSocketName)));
        port.Listen();
        Client = new(qemu.Path, TranslateHere);
        serving = ServeAsync(answer);
    }

    public GuestAgent Client { get; }

    /// <summary>Without those that synchronize.</summary>
    public ConcurrentQueue<string> Commands { get; } = [];

    public static string Error(string text) => $$""" "error": {"class": "GenericError", "desc": "{{text}}"} """;

    public async ValueTask DisposeAsync()
    {
        Client.Dispose();
        port.Dispose();
        await Task.WhenAny(serving);
        qemu.Dispose();
    }

    private static Task TranslateHere(Socket answers, Socket toGuest, CancellationToken token)
    {
        _ = AgentTranslator.RunAsync(Take(answers), Take(toGuest));
        return Task.CompletedTask;
    }

    private static Socket Take(Socket socket)
    {
        (Socket sender, Socket receiver) = SocketPair.Create();
        using DescriptorSocket from = new(sender), to = new(receiver);
        DescriptorSocket.Send(sender, [0], [socket.SafeHandle], "test");
        return ReaderProgram.Adopt(to.Receive()!.Descriptors[0]);
    }

    private async Task ServeAsync(Func<string, JsonNode?, string?> answer)
    {
        await using NetworkStream stream = new(await port.AcceptAsync(), ownsSocket: true);
        using StreamReader reader = new(stream, Encoding.Latin1, detectEncodingFromByteOrderMarks: false);
        await using StreamWriter writer = new(stream, Encoding.Latin1) { AutoFlush = true };
        await writer.WriteAsync(Leftovers);
        while (await reader.ReadLineAsync() is { } line)
        {
            await writer.WriteAsync(line.StartsWith('\xff') ? $"{{{Error("JSON parse error")}}}\n" : "");
            JsonNode request = JsonNode.Parse(line.TrimStart('\xff'))!;
            string command = $"{request["execute"]}";
            if (request["id"] is not null)
            {
                await writer.WriteLineAsync($"{{{Error("QMP input member 'id' is unexpected")}}}");
            }
            else if (command == "guest-sync-delimited")
            {
                await writer.WriteLineAsync($"\u00ff{{\"return\": {request["arguments"]!["id"]}}}");
            }
            else
            {
                Commands.Enqueue(command);
                await writer.WriteAsync(answer(command, request["arguments"]) is { } reply ? $"{{{reply}}}\n" : "");
            }
        }
    }
}
