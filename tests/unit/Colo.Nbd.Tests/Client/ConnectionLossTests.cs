using Colo.Blocks;
using Colo.Nbd.Client;

namespace Colo.Nbd.Tests.Client;

public class ConnectionLossTests
{
    [Fact]
    public async Task A_lost_connection_fails_sent_and_waiting_requests_and_is_not_reopened()
    {
        await using ScriptedServer server = new(new ScriptedExport { CheckpointId = 3 }, connection => connection.ReadRequestAsync());
        await using NbdClientDevice client = await NbdClient.ConnectAsync(
            server.Options with { MaxInFlight = 4, RequestCheckpoint = true });
        List<Task<BlockStatus>> requests = [];
        using (IoBatch.Begin())
        {
            requests.Add(client.CheckpointAsync(5).AsTask());
            for (int i = 0; i < 8; i++)
            {
                // The large payloads are sent from the caller's buffer and do not fit into the socket.
                requests.Add(client.WriteAsync(0, new byte[i % 2 == 0 ? 1 << 20 : 100]).AsTask());
            }
        }

        (await Task.WhenAll(requests)).ShouldAllBe(status => status == BlockStatus.IoError);
        (await client.FlushAsync()).ShouldBe(BlockStatus.IoError);
        (client.State, client.LastError!.Kind).ShouldBe((NbdClientState.Failed, NbdClientErrorKind.Unreachable));
        server.Connections.ShouldBe(1);
    }
}
