using System.Net;
using System.Net.Sockets;
using System.Net.WebSockets;
using System.Threading.Channels;
using Colo.Contracts;
using Colo.Operator.VmAccess;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Operator.Tests.Vms;

public sealed class SessionTests
{
    private readonly SessionShares shares = new();

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public void A_namespace_with_many_VMs_leaves_sessions_for_the_others()
    {
        string[] tenants = ["a", "b", "c", "d", "e"];

        tenants.Select(tenant => TakeAll("node", tenant)).ToArray().ShouldBe([12, 6, 3, 2, 1]);

        RefusalOf("node", "f", "vm").ShouldContain("The node node can have 24");
        TakeAll("other", "a").ShouldBe(12);
        RefusalOf("other", "a", "vm").ShouldContain("The namespace a has 12 on the node other");
    }

    [Fact]
    public void A_VM_gets_a_ninth_session_only_after_one_has_ended()
    {
        IDisposable[] sessions = [.. Enumerable.Range(0, 8).Select(_ => shares.Take("node", new("a", "vm")))];
        RefusalOf("node", "a", "vm").ShouldContain("A VM or a snapshot can have 8");
        Should.NotThrow(() => shares.Take("node", new("a", "neighbour")));

        sessions[0].Dispose();

        Should.NotThrow(() => shares.Take("node", new("a", "vm")));
    }

    [Fact]
    public async Task A_session_ends_with_its_reason_after_an_hour_without_data_in_either_direction()
    {
        using TcpListener listener = new(IPAddress.Loopback, 0);
        listener.Start();
        using TcpClient client = new();
        await client.ConnectAsync((IPEndPoint)listener.LocalEndpoint, Token);
        using TcpClient server = await listener.AcceptTcpClientAsync(Token);
        using WebSocket user = WebSocket.CreateFromStream(client.GetStream(), new() { IsServer = false });
        using WebSocket accepted = WebSocket.CreateFromStream(server.GetStream(), new() { IsServer = true });
        (Chunks output, Chunks input, FakeTimeProvider time) = (new(), new(), new());
        byte[] buffer = [1];
        Task session = Session.RelayAsync(accepted, output, input, time, Token);

        for (int round = 0; round < 2; round++)
        {
            time.Advance(TimeSpan.FromMinutes(59));
            await user.SendAsync(buffer, WebSocketMessageType.Binary, endOfMessage: true, Token);
            await input.MoveNext(Token);
            time.Advance(TimeSpan.FromMinutes(59));
            await output.WriteAsync(new() { Data = ByteString.CopyFrom(buffer) }, Token);
            (await user.ReceiveAsync(buffer, Token)).MessageType.ShouldBe(WebSocketMessageType.Binary);
        }

        time.Advance(TimeSpan.FromHours(1));

        await using (Stream stream = WebSocketStream.Create(user, WebSocketMessageType.Binary, Timeout.InfiniteTimeSpan))
        {
            (await stream.ReadAsync(buffer, Token)).ShouldBe(0);
            user.CloseStatusDescription.ShouldNotBeNull().ShouldContain("no data for one hour");
        }

        await session;
    }

    private string RefusalOf(string node, string tenant, string vm) =>
        Should.Throw<AccessRefusedException>(() => shares.Take(node, new(tenant, vm))).Message;

    /// <summary>Each session is for another VM.</summary>
    private int TakeAll(string node, string tenant) =>
        Enumerable.Range(0, 100).Count(vm => Record.Exception(() => shares.Take(node, new(tenant, $"{node}-{vm}"))) is null);

    /// <summary>One direction of the call to the agent.</summary>
    private sealed class Chunks : IAsyncStreamReader<VmChunk>, IAsyncStreamWriter<VmChunk>
    {
        private readonly Channel<VmChunk> queue = Channel.CreateUnbounded<VmChunk>();

        public VmChunk Current { get; private set; } = new();

        public WriteOptions? WriteOptions { get; set; }

        public async Task<bool> MoveNext(CancellationToken cancellationToken)
        {
            Current = await queue.Reader.ReadAsync(cancellationToken);
            return true;
        }

        public Task WriteAsync(VmChunk message) => WriteAsync(message, Token);

        public Task WriteAsync(VmChunk message, CancellationToken cancellationToken) =>
            queue.Writer.WriteAsync(message, cancellationToken).AsTask();
    }
}
