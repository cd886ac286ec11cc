using System.Buffers.Binary;
using System.Net.Sockets;
using Colo.Linux;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>The test stands in for QEMU at each of the four connections.</summary>
public sealed class FrameHoldTests : IDisposable
{
    private const int MarkerBytes = 42;

    private readonly List<NetworkStream> streams = [];
    private readonly List<byte[]> markers = [];

    private NetworkStream Guest => streams[0];

    private NetworkStream Network => streams[2];

    private NetworkStream CompareIn => streams[4];

    private NetworkStream CompareOut => streams[6];

    public void Dispose() => streams.ForEach(stream => stream.Dispose());

    [Fact]
    public async Task A_marker_releases_only_the_frames_that_came_before_it()
    {
        Task hold = Start(comparesPackets: false);
        byte[] first = Frame(0x0800, 60), second = Frame(0x86dd, 9014);
        await SendAsync(Guest, first);
        byte[] earlier = await ReceiveAsync(CompareIn);
        await SendAsync(Guest, second);
        (await ReceiveAsync(CompareIn)).Length.ShouldBe(MarkerBytes);

        await SendAsync(CompareOut, earlier);
        CompareOut.Close();
        await hold.WaitAsync(Eventually.Bound, TestContext.Current.CancellationToken);

        (await ReceiveAsync(Network)).ShouldBe(first);
        Network.DataAvailable.ShouldBeFalse();
    }

    [Theory]
    [InlineData(0x0800, 60, 0x45, 6, true)]
    [InlineData(0x0800, 34, 0x45, 17, true)]
    [InlineData(0x0800, 33, 0x45, 6, false)]
    [InlineData(0x0800, 60, 0x4f, 6, false)]
    [InlineData(0x0800, 60, 0x45, 253, false)]
    [InlineData(0x8100, 60, 0x45, 6, false)]
    [InlineData(0x0806, 42, 0x45, 6, false)]
    public async Task The_comparison_gets_only_the_packets_that_it_holds(int type, int bytes, byte first, byte protocol, bool isCompared)
    {
        _ = Start(comparesPackets: true);
        byte[] frame = Frame(type, bytes);
        (frame[14], frame[23]) = (first, protocol);

        await SendAsync(Guest, frame);

        byte[] compared = await ReceiveAsync(CompareIn);
        compared.SequenceEqual(frame).ShouldBe(isCompared);
        await SendAsync(CompareOut, compared);
        (await ReceiveAsync(Network)).ShouldBe(frame);
    }

    [Fact]
    public async Task Frames_keep_their_order_and_content_however_the_stream_is_cut()
    {
        _ = Start(comparesPackets: false);
        Random random = new(1);
        byte[][] frames = [.. Enumerable.Range(0, 2000).Select(i => Frame(i, i % 100 == 0 ? 69_632 : random.Next(14, 1515)))];
        byte[] all = [.. frames.SelectMany(WithLength)];

        // No marker returns meanwhile, so their number reaches its limit.
        for (int at = 0, size; at < all.Length; at += size)
        {
            size = Math.Min(random.Next(1, 3000), all.Length - at);
            await Guest.WriteAsync(all.AsMemory(at, size), TestContext.Current.CancellationToken);
            while (CompareIn.DataAvailable)
            {
                markers.Add(await ReceiveAsync(CompareIn));
            }
        }

        markers.Count.ShouldBeLessThan(1024);
        _ = ReturnMarkersAsync();
        foreach (byte[] frame in frames)
        {
            (await ReceiveAsync(Network)).SequenceEqual(frame).ShouldBeTrue();
        }
    }

    private async Task ReturnMarkersAsync()
    {
        await CompareOut.WriteAsync(markers.SelectMany(WithLength).ToArray());
        await CompareIn.CopyToAsync(CompareOut).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static byte[] Frame(int type, int bytes)
    {
        byte[] frame = new byte[bytes];
        new Random(type + bytes).NextBytes(frame);
        BinaryPrimitives.WriteUInt16BigEndian(frame.AsSpan(12), (ushort)type);
        return frame;
    }

    private static byte[] WithLength(byte[] frame) => [.. BitConverter.GetBytes(frame.Length).Reverse(), .. frame];

    private static async Task SendAsync(Stream stream, byte[] frame) => await stream.WriteAsync(WithLength(frame));

    private static async Task<byte[]> ReceiveAsync(Stream stream)
    {
        using CancellationTokenSource limit = new(Eventually.Bound);
        byte[] length = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(length, limit.Token);
        byte[] frame = new byte[BinaryPrimitives.ReadInt32BigEndian(length)];
        await stream.ReadExactlyAsync(frame, limit.Token);
        return frame;
    }

    private Task Start(bool comparesPackets)
    {
        streams.AddRange(Enumerable.Range(0, 4).Select(_ => SocketPair.Create()).SelectMany(pair => new[] { pair.First, pair.Second })
            .Select(socket => new NetworkStream(socket, ownsSocket: true)));
        return new FrameHold(streams[1], streams[3], streams[5], streams[7], comparesPackets, hasOffloads: false).RunAsync();
    }
}
