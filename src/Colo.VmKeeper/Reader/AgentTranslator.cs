using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>Runs in the reader. It speaks QMP with qemu-guest-agent, and gives the keeper only an <see cref="AgentAnswer"/>.</summary>
internal static class AgentTranslator
{
    /// <summary>Ends, and closes both sockets, when the keeper closes its side, or if an answer is missing or malformed.</summary>
    public static async Task RunAsync(Socket keeper, Socket guest)
    {
        await using NetworkStream stream = new(keeper, ownsSocket: true);
        using AgentClient client = new(guest);
        await Task.WhenAny(ServeAsync(stream, client));
    }

    /// <summary>The addresses with which other machines may reach the guest, IPv4 first.</summary>
    public static IEnumerable<IPAddress> AddressesIn(QmpValue interfaces) =>
        interfaces.Items.Select(card => card["ip-addresses"]).Where(list => list.Exists).SelectMany(list => list.Items)
            .Select(entry => IPAddress.TryParse(entry["ip-address"].Text, out IPAddress? address) ? address : null).OfType<IPAddress>()
            .Where(address => !IPAddress.IsLoopback(address) && !address.IsIPv6LinkLocal)
            .Distinct().OrderBy(address => address.AddressFamily).Take(VmRules.MaxAddresses);

    private static async Task ServeAsync(NetworkStream keeper, AgentClient client)
    {
        byte[] frame = new byte[AgentRequest.Bytes];
        for (Task next = ReadAsync(); ;)
        {
            await next;
            Task<AgentAnswer> answer = AnswerAsync(client, AgentRequest.From(frame));

            // The keeper sends one request at a time. It closes the socket if the answer is late, and this loop must notice that.
            if (await Task.WhenAny(next = ReadAsync(), answer) != answer)
            {
                return;
            }

            await keeper.WriteAsync((await answer).Frame);
            if ((await answer).Result == AgentAnswer.Outcome.Malformed)
            {
                return;
            }
        }

        Task ReadAsync() => keeper.ReadExactlyAsync(frame).AsTask();
    }

    private static async Task<AgentAnswer> AnswerAsync(AgentClient client, AgentRequest request)
    {
        try
        {
            return await AskAsync(client, request);
        }
        catch (IOException e) when (e is not EndOfStreamException)
        {
            return e is QmpException ? new() { Result = AgentAnswer.Outcome.Rejected, Reason = e.Message } : new();
        }
    }

    private static async Task<AgentAnswer> AskAsync(AgentClient client, AgentRequest request)
    {
        if (request.Command is AgentCommand.Synchronize or AgentCommand.ShutDown)
        {
            await (request.Command == AgentCommand.ShutDown ? client.RunWithoutReplyAsync("guest-shutdown") : client.SynchronizeAsync());
            return new() { Result = AgentAnswer.Outcome.Done };
        }

        string command = request.Command switch
        {
            AgentCommand.ReadAddresses => "guest-network-get-interfaces",
            AgentCommand.Freeze => "guest-fsfreeze-freeze",
            AgentCommand.Thaw => "guest-fsfreeze-thaw",
            AgentCommand.IsFrozen => "guest-fsfreeze-status",
            AgentCommand.ReadTime => "guest-get-time",
            _ => "guest-set-time",
        };
        JsonObject? arguments = request.Nanoseconds == 0 ? null : new() { ["time"] = request.Nanoseconds };
        QmpValue value = await client.RunAsync(command, arguments);
        return new()
        {
            Result = AgentAnswer.Outcome.Done,
            Addresses = request.Command == AgentCommand.ReadAddresses ? AddressesIn(value) : [],
            Number = request.Command switch
            {
                AgentCommand.ReadAddresses or AgentCommand.SetTime => 0,
                AgentCommand.IsFrozen => value.Text == "frozen" ? 1 : 0,
                _ => value.OptionalNumber ?? 0,
            },
        };
    }
}
