using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.VmKeeper;

/// <summary>Runs in the reader. It speaks QMP with qemu-guest-agent, and gives the keeper only an <see cref="AgentAnswer"/>.</summary>
internal static class AgentTranslator
{
    /// <summary>Ends, and closes both sockets, when either side closes or the guest sends something that is not QMP.</summary>
    public static async Task RunAsync(Socket keeper, Socket guest)
    {
        await using NetworkStream stream = new(keeper, ownsSocket: true);
        using QmpClient client = new(guest, (_, _) => { });
        await Task.WhenAny(ServeAsync(stream, client), client.Closed);
    }

    /// <summary>The addresses with which other machines may reach the guest, IPv4 first.</summary>
    public static IEnumerable<IPAddress> AddressesIn(QmpValue interfaces) =>
        interfaces.Items.Select(card => card["ip-addresses"]).Where(list => list.Exists).SelectMany(list => list.Items)
            .Select(entry => IPAddress.TryParse(entry["ip-address"].Text, out IPAddress? address) ? address : null).OfType<IPAddress>()
            .Where(address => !IPAddress.IsLoopback(address) && !address.IsIPv6LinkLocal)
            .Distinct().OrderBy(address => address.AddressFamily).Take(VmRules.MaxAddresses);

    private static async Task ServeAsync(NetworkStream keeper, QmpClient client)
    {
        byte[] frame = new byte[AgentRequest.Bytes];
        while (await keeper.ReadAtLeastAsync(frame, frame.Length, throwOnEndOfStream: false) == frame.Length)
        {
            // The keeper sends one request at a time. It closes the socket if the answer is late, and this loop must notice that.
            _ = AnswerAsync(keeper, client, AgentRequest.From(frame));
        }
    }

    private static async Task AnswerAsync(NetworkStream keeper, QmpClient client, AgentRequest request)
    {
        AgentAnswer answer;
        try
        {
            answer = await AskAsync(client, request);
        }
        catch (IOException e)
        {
            answer = e is QmpException ? new() { Result = AgentAnswer.Outcome.Rejected, Reason = e.Message } : new();
        }

        await keeper.WriteAsync(answer.Frame);
    }

    private static async Task<AgentAnswer> AskAsync(QmpClient client, AgentRequest request)
    {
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
        QmpValue value = await client.RunAsync(command, arguments, CancellationToken.None);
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
